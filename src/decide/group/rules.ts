/**
 * The rules by which a group's record changes. In each round the rules are tried in order until one
 * of them changes the record; the next round starts with the changed record.
 */
import { isStopped, type Context, type Rule } from './context.ts';
import { upgradeFinished } from './after-upgrade.ts';
import { archive } from './archive.ts';
import { admit, amend, created, diverged, forget, joined } from './members.ts';
import { holdSnapshots, recordWriter } from './ceph.ts';
import { damaged } from './damage.ts';
import { elect } from './election.ts';
import { hearUnheard, wentBack } from './lost-wal.ts';
import { startRequested } from './maintenance.ts';
import { operationRules } from './operations.ts';
import { primaryDown, primarySilent, promoted, promotionFailed } from './promotion.ts';
import { recordTimeout } from './lease.ts';
import { proven } from './proof.ts';
import { recall } from './recall.ts';
import { recloneNeeded } from './reclone.ts';
import { reinitialize } from './repair.ts';
import { forgetReplaced, restoreInPlace } from './restore.ts';
import { isSwitching } from './restore-goals.ts';
import { recordSlots } from './slots.ts';
import { giveUpWriters } from './sole-copy.ts';
import { primaryHung } from './stall.ts';
import { callOffRepair, demoted, leaderLost, takeOverSite } from './standby-site.ts';
import { learnTimelines } from './timelines.ts';
import { engineInManifest } from './upgrade.ts';
import { followUpgrade } from './upgrade-followers.ts';
import { settleVoters } from './voters.ts';
import { caughtUp } from './witnesses.ts';
import { keepFullPrimary, noteFullPrimary, primaryFull } from './full-disk.ts';

/** Selects the rules that apply now. A primary that is stopped on request pauses its group. */
export function rulesFor(context: Context): readonly Rule[] {
  const { pausedSince, primary } = context.record;
  const rules = isSwitching(context.record) ? SWITCH_RULES : rulesOfSite(context);
  return pausedSince === undefined && !isStopped(context, primary)
    ? rules
    : rules.filter(({ whilePaused }) => whilePaused);
}

/** A standby site has rules of its own, and while a site hands over, nothing new is started. */
function rulesOfSite(context: Context): readonly Rule[] {
  const { site } = context.input;
  if (site?.role === 'standby' || context.record.standbySite === true) return STANDBY_SITE_RULES;
  return site?.handOver == null ? RULES : HAND_OVER_RULES;
}

export const RULES: Rule[] = [
  // The first member has created the database system and becomes the primary of term 1.
  { name: 'created', whilePaused: true, apply: created },
  // Ceph: the member that is to have the image has started a client, which waits to be recorded.
  { name: 'writer', whilePaused: true, apply: recordWriter },
  // Ceph: a replica has a new snapshot, or has been away for too long to keep its own.
  { name: 'snapshots', whilePaused: true, apply: holdSnapshots },
  // The manifest names a member without a record, and there is a primary that it can copy.
  { name: 'admit', apply: admit },
  // The manifest gives a member another port, or its host another address.
  { name: 'amend', apply: amend },
  // A member that is no longer in the manifest has been removed.
  { name: 'forget', whilePaused: true, apply: forget },
  // The next step of a restore in place is due, or the restore has failed.
  { name: 'restore', whilePaused: true, apply: restoreInPlace },
  // Data that a restore has replaced no longer exist.
  { name: 'forget-replaced', whilePaused: true, apply: forgetReplaced },
  // After a major upgrade, the manifest names the group's engine again.
  { name: 'engine-in-manifest', whilePaused: true, apply: engineInManifest },
  // The primary has brought statistics and extensions up to date after a major upgrade.
  { name: 'upgrade-finished', whilePaused: true, apply: upgradeFinished },
  // After a major upgrade, a member has the new system, or the loggers have waited long enough.
  { name: 'follow-upgrade', whilePaused: true, apply: followUpgrade },
  // `election_timeout` has changed, and no longer lease can be left.
  { name: 'timeout', whilePaused: true, apply: recordTimeout },
  // The primary's disk has become full, or the primary works again.
  { name: 'note-full-primary', whilePaused: true, apply: noteFullPrimary },
  // A switchover from a full primary would lose commits, and is called off.
  { name: 'keep-full-primary', whilePaused: true, apply: keepFullPrimary },
  // Without a quorum: a person's word lets an election do without the WAL of a former primary.
  { name: 'give-up-writers', whilePaused: true, apply: giveUpWriters },
  // Local storage: enough members have promised the term, so it is known who has the most WAL.
  { name: 'elect', whilePaused: true, apply: elect },
  // The election does not end without a voter whose data were to be rewound or replaced.
  { name: 'recall', whilePaused: true, apply: recall },
  // The candidate accepts writes in this term and becomes the primary.
  { name: 'promoted', whilePaused: true, apply: promoted },
  // The candidate crashed, failed or takes too long: another member, or the old primary, is tried.
  { name: 'promotion-failed', whilePaused: true, apply: promotionFailed },
  // The primary's disk is full, and a replica has room: switch over.
  { name: 'primary-full', apply: primaryFull },
  // The primary's postgres is down without having been asked to stop: restart it, or fail over.
  { name: 'primary-down', apply: primaryDown },
  // During a pause, a user has asked for the start of a primary whose WAL has to be compared first.
  { name: 'start-requested', whilePaused: true, apply: startRequested },
  // Neither the primary nor its agent can be reached: fail over.
  { name: 'primary-silent', apply: primarySilent },
  // The primary runs, but its postmaster or disk hangs, or its voters can't reach it: fail over.
  // During a pause, the rule only reports.
  { name: 'primary-hung', whilePaused: true, apply: primaryHung },
  // A voter that missed an election has returned, perhaps with WAL that the group lacks.
  { name: 'unheard', whilePaused: true, apply: hearUnheard },
  // The running primary has less WAL than it has sent.
  { name: 'went-back', whilePaused: true, apply: wentBack },
  // A member's new process has all WAL that its former ones may have acknowledged.
  { name: 'caught-up', whilePaused: true, apply: caughtUp },
  // A member is healthy for the first time in its current incarnation.
  { name: 'joined', whilePaused: true, apply: joined },
  // A member has reached the primary's timeline, so its acknowledgements may count for commits.
  { name: 'proven', whilePaused: true, apply: proven },
  // The primary, or the other site, is on timelines that the record lacks.
  { name: 'timelines', whilePaused: true, apply: learnTimelines },
  // The users have created or dropped a slot, or a new primary lacks one.
  { name: 'slots', whilePaused: true, apply: recordSlots },
  // A member has WAL from beyond a fork: it has to be rewound before it can follow.
  { name: 'diverged', apply: diverged },
  // A member that copied another one has found a damaged page there, or none.
  { name: 'damaged', whilePaused: true, apply: damaged },
  // Add or remove one voter, or confirm the last such change.
  { name: 'voters', whilePaused: true, apply: settleVoters },
  // There is evidence that a member can never follow, so its data are rewound or copied again.
  { name: 'reinitialize', apply: reinitialize },
  ...operationRules,
  // A replica has too many unshared blocks: reclone it when nothing else is in progress.
  { name: 'reclone-needed', apply: recloneNeeded },
  // Choose the host that archives WAL and the members that it may take the WAL from.
  { name: 'archive', whilePaused: true, apply: archive },
];

const named = (...names: string[]): Rule[] => RULES.filter((rule) => names.includes(rule.name));

/** While a restore stops the group and switches its data, nobody is restarted or promoted. */
const SWITCH_RULES: Rule[] = named('writer', 'restore', 'archive');

/**
 * The rules on a standby site, where the group follows the same group of the other site. There are
 * no elections and no voters.
 */
const STANDBY_SITE_RULES: Rule[] = [
  // The other site has become the primary site: nobody here accepts writes any more.
  { name: 'demoted', whilePaused: true, apply: demoted },
  // This site has become the primary site: the group gets a primary.
  { name: 'take-over-site', whilePaused: true, apply: takeOverSite },
  ...named('writer', 'snapshots', 'admit', 'amend', 'forget', 'timeout', 'timelines'),
  ...named('unheard'),
  // The member that follows the other site is lost: another one takes its place.
  { name: 'leader-lost', apply: leaderLost },
  // Ceph: the other site is lost during a repair of that member.
  { name: 'call-off-repair', apply: callOffRepair },
  ...named(
    'joined',
    'proven',
    'diverged',
    'damaged',
    'reinitialize',
    'restart',
    'reinit',
    'reclone',
    'reclone-needed',
  ),
];

/**
 * The rules while this site hands over. A promotion in progress is completed, but there are no
 * restarts and no failovers.
 */
const HAND_OVER_RULES: Rule[] = named(
  'created',
  'writer',
  'amend',
  'forget',
  'give-up-writers',
  'elect',
  'recall',
  'promoted',
  'promotion-failed',
  'joined',
  'proven',
  'diverged',
);
