/** A major upgrade on a network volume that can't clone. */
import { describeUpgrade } from './support/network-example.ts';

describeUpgrade('driver: copy');
