import { follow } from './follow.ts';
import { sitting } from './scripts/troubleshooting.ts';

await follow(sitting);
