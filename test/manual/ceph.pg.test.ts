import { follow } from './follow.ts';
import { sitting } from './scripts/ceph.ts';

await follow(sitting);
