/**
 * Switches for safety rules. bites.test.ts turns each rule off and verifies that the simulation
 * finds a violation. With all rules on, the model behaves like the real system. The decider's rules
 * have no switches: bites.ts removes them by wrapping the decider.
 */
export interface Rules {
  fence: boolean;
  replay: boolean;
  fenceMark: boolean;
  cgroup: boolean;
  markAgain: boolean;
  compareAndSet: boolean;
  lease: boolean;
  watchdog: boolean;
  grantNames: boolean;
  promiseFirst: boolean;
  promiseCuts: boolean;
  promiseDurable: boolean;
  current: boolean;
  catchUp: boolean;
  catchUpTimeline: boolean;
  wholeWal: boolean;
  ownTimelines: boolean;
  slotForLoggers: boolean;
  flushFirst: boolean;
  copyWithWal: boolean;
  removeOnce: boolean;
  lock: boolean;
  runnerByRole: boolean;
  killsHung: boolean;
  recovery: boolean;
  viewChecked: boolean;
  askServers: boolean;
  relay: boolean;
  blocklist: boolean;
  blocklistReadBack: boolean;
  newOsdMap: boolean;
  writerInConsensus: boolean;
  writerInRegister: boolean;
  laterTermSeen: boolean;
  readerInRegister: boolean;
}

export const ALL_RULES: Rules = {
  /** A take-over kills the predecessor and marks its folder as fenced. */
  fence: true,
  /** A take-over replays the WAL on the volume up to the last record. */
  replay: true,
  /** Before a start, the fence mark is checked. */
  fenceMark: true,
  /** A server can only start in an existing cgroup, and fencing removes it. */
  cgroup: true,
  /** After a start, the fence mark is checked again. */
  markAgain: true,
  /** The store compares the revision before it writes. */
  compareAndSet: true,
  /** An agent notices that its lease has expired. */
  lease: true,
  /** A watchdog suspends a primary whose agent is dead or frozen. */
  watchdog: true,
  /** An answer renews the lease only of the member and the term that it names. */
  grantNames: true,
  /** A promise is stored and the upstream disconnected before the WAL position is read. */
  promiseFirst: true,
  /** A promise waits until the WAL receiver has exited. */
  promiseCuts: true,
  /** A promise survives a power failure. */
  promiseDurable: true,
  /** After a restart, an agent waits until it knows the newest record of the group. */
  current: true,
  /** A candidate fetches missing WAL from other members before its promotion. */
  catchUp: true,
  /** The candidate compares the timeline too, not only the position. */
  catchUpTimeline: true,
  /** The candidate of a switchover has all WAL of the old primary. */
  wholeWal: true,
  /** A candidate creates exactly the timeline that was assigned to it. */
  ownTimelines: true,
  /** A logger uses a replication slot, so that it is not counted twice. */
  slotForLoggers: true,
  /** Standbys and loggers acknowledge WAL only after flushing it. */
  flushFirst: true,
  /** A copy from a member other than the upstream includes the WAL that makes it consistent. */
  copyWithWal: true,
  /**
   * The files of a removed member are deleted only once. Later files belong to a new member of the
   * same name.
   */
  removeOnce: true,
  /** The lock of a folder is checked before its files are deleted, and after a fence. */
  lock: true,
  /**
   * If a member of the same name has another role, logger or replica, a new runner replaces the old
   * one.
   */
  runnerByRole: true,
  /** A server whose postmaster hangs is suspended and killed with all its processes. */
  killsHung: true,
  /** An agent asks the others before it votes or acknowledges with a disk that went back. */
  recovery: true,
  /** After it has read a predecessor's image, a candidate checks that the connection has lasted. */
  viewChecked: true,
  /** A router takes a server in recovery for no primary, whatever its topology says. */
  askServers: true,
  /** A third agent relays the messages of two whose link is broken. */
  relay: true,
  /** On Ceph, a successor blocklists the earlier writers. */
  blocklist: true,
  /** It reads the entries back, and accepts none that ends soon. */
  blocklistReadBack: true,
  /** Its client has an OSD map with these entries. */
  newOsdMap: true,
  /** A writer is recorded in the consensus before its first write. */
  writerInConsensus: true,
  /** It is recorded in the image's register, too. */
  writerInRegister: true,
  /** An agent that finds a writer of a later term in the register fences nobody. */
  laterTermSeen: true,
  /** A reader of a snapshot is recorded, so that it is blocklisted before the snapshot is removed. */
  readerInRegister: true,
};
