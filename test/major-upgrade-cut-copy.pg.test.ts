/** A major upgrade loses its machines while it prepares its copy, and then its command. */
import { describeCutUpgrades } from './support/cut-upgrades.ts';

describeCutUpgrades([
  { cut: 'the preparation', kill: 'the start' },
  { cut: 'the copy', kill: 'the stop' },
]);
