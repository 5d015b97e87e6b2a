import { describeCutUpgrades } from './support/network-switches.ts';

describeCutUpgrades(['the stop', 'storage'], ['the first rename', 'storage']);
