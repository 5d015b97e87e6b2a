import { describePlant } from './support/hostile-scene.ts';

describePlant('a folder full of links and FIFOs');
