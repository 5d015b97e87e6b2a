/** A major upgrade loses its machines when the group has moved to the new version. */
import { describeCutUpgrades } from './support/cut-upgrades.ts';

describeCutUpgrades([{ cut: 'the switch' }, { cut: 'the start' }]);
