import { describeCutUpgrades } from './support/network-switches.ts';

describeCutUpgrades(['the stop', 'primary'], ['the second rename', 'primary']);
