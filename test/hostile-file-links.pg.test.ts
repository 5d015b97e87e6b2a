import { describePlant } from './support/hostile-scene.ts';

describePlant('a link to a file of root');
describePlant('a link to a missing file');
