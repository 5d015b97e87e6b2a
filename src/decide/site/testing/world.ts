/**
 * A model of two sites with one group each. Documents and decisions are the real ones; a group's
 * WAL is a list of writes. The test chooses which of the possible events happens next.
 */
import { NOTHING_RUNS } from '../../operation/running.ts';
import { PgorbitError } from '../../../system/errors.ts';
import type { SiteAnswer, SiteDocument } from '../../../model/site.ts';
import { decideSite, type GroupFacts } from '../decide.ts';
import { newSite } from '../document.ts';
import { promoteSite, switchover } from '../request.ts';
import { answer as answerOf, peer } from './build.ts';

export type Name = 'a' | 'b';
export const other = (name: Name): Name => (name === 'a' ? 'b' : 'a');

/** `down`: shut down cleanly for a hand-over. `torn`: crashed. `following`: a standby. */
type Server = 'writing' | 'checkpointed' | 'down' | 'torn' | 'following';

export interface Site {
  document: SiteDocument;
  /** The other site's last answer. The leading agent keeps it in memory and loses it in a crash. */
  answer: SiteAnswer | null;
  /** An answer that has been sent but not received yet. */
  flying: SiteAnswer | null;
  server: Server;
  timeline: number;
  /** All writes, in order. */
  wal: string[];
}

export interface World {
  a: Site;
  b: Site;
  /** The writes that were acknowledged to clients. */
  acknowledged: string[];
  /** Whether a user has forced a promotion. From then on writes may be lost. */
  forced: boolean;
  /** How many events of each kind may still happen. */
  left: {
    writes: number;
    requests: number;
    crashes: number;
    crashesOnStop: number;
    forcedPromotions: number;
  };
}

const END = (site: Site): { timeline: number; lsn: string } => ({
  timeline: site.timeline,
  lsn: `0/${site.wal.length.toString(16)}`,
});

export function founded(left: World['left']): World {
  const site = (role: SiteDocument['role'], of: Name): Site => ({
    document: newSite(role, peer(of), 1),
    answer: null,
    flying: null,
    server: role === 'primary' ? 'writing' : 'following',
    timeline: 1,
    wal: [],
  });
  return {
    a: site('primary', 'b'),
    b: site('standby', 'a'),
    acknowledged: [],
    forced: false,
    left,
  };
}

/** The answer that the site would give now. */
function said(world: World, name: Name): SiteAnswer {
  const site = world[name];
  const { role, epoch, handOver, declined } = site.document;
  const writable = site.server === 'writing' || site.server === 'checkpointed';
  const streaming = site.server === 'following' && site.timeline === world[other(name)].timeline;
  const group = { writable, streaming, position: END(site), newest: site.timeline };
  return {
    ...answerOf({ role, epoch, handOver, declined }, group),
    cluster: name,
    clusterId: name,
  };
}

function facts(site: Site): GroupFacts & { busy: null } {
  const states: Record<Server, GroupFacts['state']> = {
    writing: 'ready',
    checkpointed: 'checkpointed',
    down: 'stopped',
    torn: 'failed',
    following: 'unknown',
  };
  return {
    state: states[site.server],
    end: site.server === 'down' ? END(site) : null,
    position: site.server === 'torn' ? null : END(site),
    busy: null,
  };
}

/** The length of the common prefix of two histories. */
function common(a: readonly string[], b: readonly string[]): number {
  let length = 0;
  while (length < a.length && a[length] === b[length]) length += 1;
  return length;
}

export interface Event {
  name: string;
  /** Set for user requests and failures, unset for the events of normal operation. */
  rare?: true;
  apply: (world: World) => void;
}

/** All events that can happen next. */
export function events(world: World): Event[] {
  return (['a', 'b'] as const).flatMap((name) => eventsAt(world, name));
}

/** Copies what events modify in place. Documents and answers are only ever replaced. */
export function copyOf(world: World): World {
  const site = (one: Site): Site => ({ ...one, wal: [...one.wal] });
  return {
    ...world,
    a: site(world.a),
    b: site(world.b),
    acknowledged: [...world.acknowledged],
    left: { ...world.left },
  };
}

/** A string that is equal for equal states. */
export function keyOf({ a, b, acknowledged, forced, left }: World): string {
  const site = ({ document, answer, flying, server, timeline, wal }: Site): unknown => {
    const { role, epoch, handOver, declined, ends } = document;
    return [
      role,
      epoch,
      handOver,
      declined,
      ends,
      short(answer),
      short(flying),
      server,
      timeline,
      wal,
    ];
  };
  return JSON.stringify([site(a), site(b), acknowledged.length, forced, left]);
}

const short = (answer: SiteAnswer | null): unknown =>
  answer === null
    ? null
    : [
        answer.site,
        answer.groups['main']?.writable,
        answer.groups['main']?.streaming,
        answer.groups['main']?.position,
      ];

function eventsAt(world: World, name: Name): Event[] {
  const site = world[name];
  const { document, server } = site;
  const found: Event[] = [{ name: `${name} decides`, apply: (next) => decide(next[name], name) }];
  const when = (condition: boolean, what: string, apply: (next: World) => void): void => {
    if (condition)
      found.push({
        name: `${name} ${what}`,
        apply,
        ...(/^(is asked|is forced|crashes|forgets)/.test(what) ? { rare: true } : {}),
      });
  };
  when(
    site.flying === null &&
      JSON.stringify(said(world, other(name))) !== JSON.stringify(site.answer),
    'asks',
    (next) => void (next[name].flying = said(next, other(name))),
  );
  when(site.flying !== null, 'hears', (next) => {
    next[name].answer = next[name].flying;
    next[name].flying = null;
  });
  when(
    world.left.writes > 0 && (server === 'writing' || server === 'checkpointed'),
    'writes',
    (next) => {
      next.left.writes -= 1;
      const write = `${name}${next.left.writes}`;
      next[name].wal.push(write);
      next.acknowledged.push(write);
    },
  );
  when(server === 'following', 'receives', (next) => receive(next, name));
  when(server !== wantedOf(site), `is ${wantedOf(site)}`, (next) => settle(next[name]));
  when(
    world.left.crashesOnStop > 0 &&
      document.handOver?.step === 'stop' &&
      (server === 'checkpointed' || server === 'writing'),
    'crashes while stopping',
    (next) => {
      next.left.crashesOnStop -= 1;
      next[name].server = 'torn';
    },
  );
  when(
    world.left.crashes > 0 && (site.answer !== null || site.flying !== null),
    'forgets',
    (next) => {
      next.left.crashes -= 1;
      next[name].answer = null;
      next[name].flying = null;
    },
  );
  for (const to of ['a', 'b'] as const)
    when(world.left.requests > 0, `is asked for ${to}`, (next) => request(next, name, to));
  when(world.left.forcedPromotions > 0 && document.role === 'standby', 'is forced', (next) => {
    next.left.forcedPromotions -= 1;
    next.forced = true;
    const one = next[name];
    const peerEpoch = Math.max(
      one.answer?.site?.epoch ?? 0,
      one.answer?.site?.handOver?.epoch ?? 0,
    );
    orRefused(
      () =>
        void (one.document =
          promoteSite(askOf(one, name), { force: true, answers: false, peerEpoch }) ??
          one.document),
    );
  });
  return found;
}

const askOf = (site: Site, name: Name) => ({
  own: site.document,
  self: { cluster: name, clusterId: name },
  answer: site.answer,
  groups: { main: facts(site) },
  running: NOTHING_RUNS,
});

function decide(site: Site, name: Name): void {
  site.document =
    decideSite({
      own: site.document,
      self: name,
      answer: site.answer,
      groups: { main: facts(site) },
      now: 0,
      timers: {},
    }).document ?? site.document;
}

function request(world: World, name: Name, to: Name): void {
  world.left.requests -= 1;
  orRefused(() => {
    const act = switchover(askOf(world[name], name), to);
    if (act.do === 'write') world[name].document = act.document;
    if (act.do !== 'ask-peer') return;
    const there = switchover(askOf(world[other(name)], other(name)), to);
    if (there.do === 'write') world[other(name)].document = there.document;
  });
}

function orRefused(work: () => void): void {
  try {
    work();
  } catch (error) {
    if (!(error instanceof PgorbitError)) throw error;
  }
}

/** The state that the group's own decisions lead to under the current document. */
function wantedOf({ document, server, wal, timeline }: Site): Server {
  if (document.role === 'standby') return 'following';
  if (document.handOver?.step === 'checkpoint')
    return server === 'writing' ? 'checkpointed' : server;
  if (document.handOver?.step === 'stop') return server === 'torn' ? 'torn' : 'down';
  const end = document.ends?.['main'];
  const has =
    end === undefined ||
    (timeline === end.timeline && wal.length >= Number.parseInt(end.lsn.slice(2), 16));
  return server === 'following' && !has ? 'following' : 'writing';
}

function settle(site: Site): void {
  const wanted = wantedOf(site);
  // A promotion begins a timeline with a number of this site's own.
  if (site.server === 'following' && wanted === 'writing') {
    site.timeline = site.timeline + 1 + ((site.timeline + 1) % 2 === site.document.side ? 0 : 1);
    site.document = { ...site.document, ends: null };
  }
  site.server = wanted;
}

/**
 * Receives WAL from the other site's primary, or from its former primary, which runs as a standby.
 * Writes that conflict with the primary of a later epoch are removed.
 */
function receive(world: World, name: Name): void {
  const site = world[name];
  const from = world[other(name)];
  if (from.server === 'torn' || from.server === 'down') return;
  const shared = common(site.wal, from.wal);
  if (shared < site.wal.length) {
    if (
      from.document.role !== 'primary' ||
      from.document.epoch < site.document.epoch ||
      from.server === 'following'
    )
      return;
    site.wal = site.wal.slice(0, shared);
  }
  if (site.wal.length < from.wal.length) site.wal.push(from.wal[site.wal.length]!);
  // After a forced promotion, the site that gives up its role is copied again from the primary
  // site, whichever timeline it is on.
  if (site.wal.length === from.wal.length)
    site.timeline =
      from.server === 'following' ? Math.max(site.timeline, from.timeline) : from.timeline;
}
