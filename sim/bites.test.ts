/**
 * Verifies that the simulation detects a missing safety rule. Each rule is removed in turn, by a
 * switch (world/switches.ts) or by wrapping the decider or the keeper of images (bites.ts). The name of each case gives the
 * removed rule and then the consequence.
 */
import { readFileSync, writeFileSync } from 'node:fs';
import { afterAll, describe, expect, it } from 'vitest';
import {
  anyLoggerWillDo,
  crashedPrimaryComesBackAsItIs,
  electsByTheOldSetAlone,
  everybodyCounts,
  everyDiskIsBelieved,
  everyHungPrimaryIsReplaced,
  everyPositionIsTheSame,
  everyProcessIsTheSame,
  everyTermIsServed,
  fenceLeavesTheExport,
  fencesAreForgotten,
  lateRequestsAreServed,
  lostCommitsAreErased,
  namesAreForEver,
  nobodyIsRecalled,
  noWriterIsAwaited,
  oneVoteElects,
  onlyTheFirstPredecessor,
  onlyTheManifestsTimeout,
  removedPredecessorsGoAtOnce,
  silenceIsEvidence,
  theDefaultMayLose,
  votersChangeAtOnce,
} from './bites.ts';
import { runSeed, type RunOptions } from './run.ts';

const SEEDS = Array.from({ length: 2500 }, (_, i) => i + 1);

/**
 * The seed with which each test found its violation last time. It is tried first, which only saves
 * time. UPDATE_SEEDS=1 writes the file again.
 */
const KNOWN_FILE = new URL('bites.json', import.meta.url);
const known = JSON.parse(readFileSync(KNOWN_FILE, 'utf8')) as Record<string, number>;
afterAll(() => {
  if (process.env['UPDATE_SEEDS'] === '1')
    writeFileSync(KNOWN_FILE, `${JSON.stringify(known, null, 2)}\n`);
});

type Wanted = Omit<RunOptions, 'seed'>;

/** Runs seeds until one of the invariants in `rules` is violated. Returns its name, or null. */
async function firstBroken(name: string, options: Wanted, rules: string[]): Promise<string | null> {
  for (const seed of new Set([known[name] ?? 1, ...SEEDS])) {
    const { violation } = await runSeed({ checkRecovery: false, ...options, seed });
    if (violation === null || !rules.includes(violation.rule)) continue;
    known[name] = seed;
    return violation.rule;
  }
  return null;
}

const LOST = ['lost-commit'];
const shared: Wanted = { topology: 'shared-async' };
const network: Wanted = { topology: 'network-async', wishes: 'none' };
const ceph: Wanted = { topology: 'ceph-async', wishes: 'none' };
const quorum: Wanted = { topology: 'local-quorum' };
const alone: Wanted = { topology: 'local-async', wishes: 'none' };
const lasting: Wanted = { ...quorum, faults: ['kill-any'], wishes: 'none', checkRecovery: true };
/** The old primary is unreachable, and resumes just when the voters give their promises. */
const deposed: Wanted = { ...quorum, faults: ['depose', 'replay-conflict'] };
const partitioned: Wanted = {
  ...quorum,
  faults: ['freeze-primary-host', 'isolate-primary', 'minority', 'replay-conflict'],
};

describe('the simulation finds a violation: without', () => {
  it.each<[string, Wanted, string[]]>([
    // Either rule alone is safe: the lock makes a take-over fail while the predecessor runs.
    [
      'the fence and the check of the lock, two members accept writes',
      { ...shared, rules: { fence: false, lock: false } },
      ['two-writers'],
    ],
    [
      'the kill of a postmaster that hangs, its sessions outlast the lease',
      {
        topology: 'local-async',
        rules: { killsHung: false },
        faults: ['hang-postmaster', 'isolate-primary'],
      },
      ['two-writers'],
    ],
    [
      'the need for a quorum, replacing a primary that hangs loses commits',
      {
        topology: 'local-async',
        decide: everyHungPrimaryIsReplaced,
        faults: ['hang-postmaster', 'block-port'],
      },
      LOST,
    ],
    [
      'waiting for the WAL of a crashed primary, commits are lost although its disk is there',
      { ...alone, decide: noWriterIsAwaited, faults: ['kill-primary'], disksStay: true },
      LOST,
    ],
    [
      'a safe default, a lost machine costs commits',
      {
        ...alone,
        topology: 'local-default',
        decide: theDefaultMayLose,
        faults: ['crash-primary-host', 'isolate-primary'],
      },
      LOST,
    ],
    [
      'keeping the data that a failover has left, a rewind erases the only copy of commits',
      { ...alone, decide: lostCommitsAreErased, faults: ['isolate-primary'] },
      ['deleted-commit'],
    ],
    ['replay to the last record, commits are lost', { ...shared, rules: { replay: false } }, LOST],
    [
      'the fence mark, a superseded candidate continues',
      {
        ...shared,
        rules: { fenceMark: false },
        freezeIn: 'take-over',
        faults: ['kill-primary', 'freeze-agent'],
      },
      ['two-writers'],
    ],
    // Each rule alone is safe: the agent holds the lock during a start, and it checks the fence
    // mark again before the server is ready to accept writes.
    [
      'the cgroup, the lock and the second check of the mark, a start in progress escapes the fence',
      {
        ...shared,
        rules: { cgroup: false, lock: false, markAgain: false },
        freezeIn: 'start',
        faults: ['blackout'],
      },
      ['two-writers', 'lost-commit'],
    ],
    [
      'compare-and-set, writers of the record overwrite each other',
      { ...shared, rules: { compareAndSet: false }, wishes: 'hectic', faults: ['kill-primary'] },
      ['term-back', 'two-primaries', 'two-writers', 'lost-commit'],
    ],
    [
      'a new incarnation, the files from before a crash are used again',
      { ...shared, decide: crashedPrimaryComesBackAsItIs },
      ['reused-data'],
    ],
    [
      'the fencing of failed candidates, two members accept writes',
      {
        ...shared,
        decide: onlyTheFirstPredecessor,
        freezeIn: 'take-over',
        faults: ['kill-primary', 'kill-any', 'start-fails'],
      },
      ['two-writers', 'timeline-twice', 'lost-commit'],
    ],
    [
      "the rule to delete a member's files only once, a host deletes those of a new member with the same name",
      { ...shared, rules: { removeOnce: false }, faults: ['namesake'] },
      ['foreign-files'],
    ],
    // There are two protections: files are deleted only once, and never while another host uses
    // them.
    [
      'this rule and the protection of files in use, they are deleted while their server runs',
      { ...shared, rules: { removeOnce: false, lock: false }, faults: ['namesake'] },
      ['deleted-running'],
    ],
    [
      'the rule to keep the members from which a promotion reads, commits are deleted',
      {
        ...shared,
        decide: removedPredecessorsGoAtOnce,
        wishes: 'edits',
        faults: ['kill-primary', 'crash-primary-host'],
      },
      ['deleted-commit'],
    ],
    [
      'revoking the export in a fence, two members accept writes',
      { ...network, keeper: fenceLeavesTheExport, faults: ['leave-with-storage'] },
      ['two-writers'],
    ],
    [
      'refusing the requests of earlier terms, a fenced member gets its image back',
      { ...network, keeper: everyTermIsServed, faults: ['outdate-candidate'] },
      ['fence-undone', 'two-writers', 'timeline-twice', 'lost-commit'],
    ],
    [
      'the fence marks of images, a storage host with an outdated record serves an earlier term',
      { ...network, keeper: fencesAreForgotten, faults: ['outdate-candidate'] },
      ['fence-undone', 'two-writers', 'timeline-twice', 'lost-commit'],
    ],
    [
      'tickets, a late request takes an image from its server',
      { ...network, keeper: lateRequestsAreServed, faults: ['late-requests'] },
      ['deleted-running'],
    ],
    [
      "checking the connection after reading a predecessor's image, its WAL is given up needlessly",
      { ...network, rules: { viewChecked: false }, faults: ['lose-views'] },
      LOST,
    ],
  ])('%s', async (name, options, rules) => {
    expect(rules).toContain(await firstBroken(name, options, rules));
  });

  it.each<[string, Wanted, string[]]>([
    [
      'the lease, two members accept writes',
      { topology: 'local-async', rules: { lease: false } },
      ['two-writers'],
    ],
    [
      'the watchdog, a primary whose agent hangs goes on beside its successor',
      { topology: 'local-async', rules: { watchdog: false }, faults: ['unattended-primary'] },
      ['two-writers'],
    ],
    [
      'naming the member and the term in an answer, a primary that was replaced goes on',
      {
        topology: 'local-async',
        rules: { grantNames: false },
        wishes: 'none',
        faults: ['late-news'],
      },
      ['two-writers'],
    ],
    [
      'the recorded timeout, a lease outlasts a lower election_timeout',
      {
        topology: 'local-async',
        decide: onlyTheManifestsTimeout,
        wishes: 'none',
        faults: ['lowered-timeout'],
      },
      ['two-writers'],
    ],
    [
      'storing the promise before reading the position, commits acknowledged in between are lost',
      { ...deposed, faults: ['depose'], rules: { promiseFirst: false } },
      LOST,
    ],
    [
      'disconnecting the upstream, commits are acknowledged after the promise',
      { ...deposed, rules: { promiseCuts: false } },
      LOST,
    ],
    [
      'a majority of promises, none of the voters has a certain commit',
      { ...partitioned, decide: oneVoteElects },
      LOST,
    ],
    [
      'comparing positions, the wrong member is promoted',
      { ...partitioned, decide: everyPositionIsTheSame },
      LOST,
    ],
    [
      'the catch-up, a candidate lacks WAL that another member has',
      { ...partitioned, rules: { catchUp: false } },
      LOST,
    ],
    [
      'comparing timelines in the catch-up, a member with WAL of another timeline is promoted',
      { ...quorum, rules: { catchUpTimeline: false }, faults: ['unheard'] },
      LOST,
    ],
    [
      'new runners for new roles, a logger is run as a replica',
      { ...quorum, rules: { runnerByRole: false }, faults: ['namesake'], checkRecovery: true },
      ['liveness'],
    ],
    [
      'checking for the last WAL of the stopped primary, a switchover loses it',
      { ...quorum, rules: { wholeWal: false }, wishes: 'switchovers', faults: ['replay-conflict'] },
      LOST,
    ],
    [
      'assigned timelines, two promotions create the same one',
      {
        ...quorum,
        rules: { ownTimelines: false },
        freezeIn: 'take-over',
        faults: ['kill-primary', 'isolate-primary', 'crash-primary-host'],
      },
      ['timeline-twice', 'diverged'],
    ],
    [
      'recorded changes, several voters change at once',
      { ...quorum, decide: votersChangeAtOnce, wishes: 'edits' },
      ['voters'],
    ],
    [
      'asking both sets of voters, the old set elects alone',
      {
        ...quorum,
        decide: electsByTheOldSetAlone,
        wishes: 'edits',
        faults: ['outvoted'],
      },
      LOST,
    ],
    [
      'the rewind, diverged members start with their own WAL',
      { ...quorum, decide: crashedPrimaryComesBackAsItIs },
      ['reused-data'],
    ],
    // Either rule alone is safe, because an agent that knows the newest record repeats the promise.
    [
      'durable promises and waiting for the newest orders, an old primary continues after a power failure',
      {
        ...quorum,
        rules: { promiseDurable: false, current: false },
        faults: ['depose'],
        wishes: 'none',
        // With a lease, its watchdog would suspend it.
        spec: { withoutMajority: 'run' },
      },
      LOST,
    ],
    [
      'slots for loggers, a logger that reconnects is counted twice',
      { ...quorum, rules: { slotForLoggers: false }, faults: ['bridge'] },
      LOST,
    ],
    // Either rule alone is sufficient, because an older logger has the WAL that the copy lacks.
    [
      "checking where a logger's WAL begins and copies that include WAL, a standby never streams",
      {
        ...quorum,
        decide: anyLoggerWillDo,
        rules: { copyWithWal: false },
        wishes: 'loggers',
        faults: ['kill-any'],
        checkRecovery: true,
      },
      ['liveness'],
    ],
    [
      'the term in names, a follower with old orders is counted by a later term of the same primary',
      { ...quorum, decide: namesAreForEver, faults: ['forgotten'] },
      ['false-acknowledgement'],
    ],
    [
      'verifying its WAL, a member that missed the election is counted too early',
      { ...quorum, decide: everybodyCounts, faults: ['forgotten'] },
      ['false-acknowledgement'],
    ],
    [
      'an election before a restart, a primary whose disk went back in time loses commits',
      { ...quorum, decide: everyDiskIsBelieved, faults: ['revert-disk'] },
      LOST,
    ],
    [
      'witnesses, an election believes a voter whose disk went back in time',
      { ...quorum, decide: everyProcessIsTheSame, faults: ['revert-disk'] },
      LOST,
    ],
    [
      'the recovery of agents, one whose disk went back in time helps to undo a failover',
      { ...quorum, rules: { recovery: false }, faults: ['revert-decided'] },
      ['two-histories', 'lost-commit'],
    ],
    [
      'the vote of an old primary that is not rewound yet, a majority elects nobody',
      {
        ...quorum,
        decide: nobodyIsRecalled,
        faults: ['replay-conflict'],
        wishes: 'none',
        losesHosts: true,
        checkRecovery: true,
      },
      ['progress'],
    ],
    [
      'evidence for a repair, a slow replica loses sound data',
      { ...quorum, decide: silenceIsEvidence, faults: ['replay-slow'], wishes: 'none' },
      ['sound-data'],
    ],
    [
      'asking the servers, a router without its agent passes its check in front of a replica',
      { ...lasting, longFault: 'absent-agent', rules: { askServers: false } },
      ['write-check'],
    ],
    [
      'the blocklist, a former writer can still write',
      { ...ceph, rules: { blocklist: false }, faults: ['isolate-primary'] },
      ['two-writers'],
    ],
    [
      'reading the blocklist back, a client wakes after its entry has expired',
      { ...ceph, rules: { blocklistReadBack: false }, faults: ['short-entry'] },
      ['two-writers'],
    ],
    [
      'the check of the OSD map, an OSD serves both writers',
      { ...ceph, rules: { newOsdMap: false }, faults: ['maps-lag', 'isolate-primary'] },
      ['two-writers'],
    ],
    [
      'the writer in the consensus, one that the register has lost is not fenced',
      {
        ...ceph,
        rules: { writerInConsensus: false },
        faults: ['lose-register-entries', 'isolate-primary'],
      },
      ['two-writers'],
    ],
    [
      'the writer in the register, a late client writes after a take-over',
      { ...ceph, rules: { writerInRegister: false }, faults: ['take-over'] },
      ['two-writers'],
    ],
    [
      'the terms in the register, an agent with old orders fences its successor',
      { ...ceph, rules: { laterTermSeen: false }, faults: ['old-orders'] },
      ['fenced-successor'],
    ],
    [
      'the readers in the register, a replica that was away reads a removed snapshot',
      {
        ...ceph,
        rules: { readerInRegister: false },
        longFault: 'ceph-absent-reader',
        checkRecovery: true,
        faults: ['kill-any'],
      },
      ['zeros'],
    ],
    [
      'the relay, one broken link costs the primary',
      { ...lasting, longFault: 'broken-link', rules: { relay: false } },
      ['one-link'],
    ],
    [
      'flushing before acknowledging, a power failure loses acknowledged commits',
      { ...quorum, rules: { flushFirst: false }, faults: ['blackout', 'disks-slow'] },
      LOST,
    ],
  ])('%s', async (name, options, rules) => {
    expect(rules).toContain(await firstBroken(name, options, rules));
  });
});
