import { describeCutRestores } from './support/network-switches.ts';

describeCutRestores(['the first rename', 'primary'], ['the second rename', 'primary']);
