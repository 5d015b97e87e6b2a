/** A major upgrade loses the only machine that has the upgraded data. */
import { describeCutUpgrades } from './support/cut-upgrades.ts';

describeCutUpgrades([], { losesPrimary: true });
