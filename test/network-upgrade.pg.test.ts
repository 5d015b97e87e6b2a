/** A major upgrade on a network volume that clones its images. */
import { describeUpgrade } from './support/network-example.ts';

describeUpgrade('size: 4GB');
