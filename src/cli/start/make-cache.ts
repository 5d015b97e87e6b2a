/** The build runs this. The cache has the functions that have run, and serves only the same Node. */
import { loadBundle } from './bundle.ts';

const { program, saveCache } = loadBundle();
await program.loadCommands();
saveCache();
