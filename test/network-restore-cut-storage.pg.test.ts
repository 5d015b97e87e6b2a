import { describeCutRestores } from './support/network-switches.ts';

describeCutRestores(
  ['the stop', 'storage'],
  ['the first rename', 'storage'],
  ['the second rename', 'storage'],
);
