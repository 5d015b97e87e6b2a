import { describePlant } from './support/hostile-scene.ts';

describePlant("root's folder that lay beside it");
