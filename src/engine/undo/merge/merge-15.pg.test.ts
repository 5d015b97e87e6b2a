import { describeMerges } from '../testing/merge-suite.ts';

describeMerges(15);
