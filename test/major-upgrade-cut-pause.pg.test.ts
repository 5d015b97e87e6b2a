/** A major upgrade loses its machines while the primary is stopped, and then its command. */
import { describeCutUpgrades } from './support/cut-upgrades.ts';

describeCutUpgrades([{ cut: 'the stop', kill: 'the preparation' }, { cut: 'pg_upgrade' }]);
