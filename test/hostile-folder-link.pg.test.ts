import { describePlant } from './support/hostile-scene.ts';

describePlant('a link to a folder of root');
