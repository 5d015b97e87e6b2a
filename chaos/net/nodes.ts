/** The nodes of the network that are not hosts. */

/**
 * The nodes of the two load clients. NEAR may be isolated together with the primary, while FAR
 * stays connected to the other hosts.
 */
export const NEAR = 'c1';
export const FAR = 'c2';
/** The node of the driver and the watcher, which is not affected by faults. */
export const OPS = 'ops';
