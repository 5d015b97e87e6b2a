import { describePlant } from './support/hostile-scene.ts';

describePlant('a FIFO');
