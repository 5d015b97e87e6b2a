/** Answers the calls of common/api/calls/sites.ts. */
import { slotName } from '../../../decide/group/goals.ts';
import { newSite, siteFollowerName, siteSlotName } from '../../../decide/site/document.ts';
import { otherSite, promoteSite, switchover } from '../../../decide/site/request.ts';
import type { SiteDocument } from '../../../model/site.ts';
import { writeObstacle } from '../../../model/writes.ts';
import { PgorbitError, toReport } from '../../../system/errors.ts';
import { until } from '../../../system/wait.ts';
import type { Links } from '../../../model/report.ts';
import { refuseWorkers } from '../../site/workers.ts';
import type { Agent } from '../../agent.ts';
import { isSite, siteNamed } from '../../../common/identity/ca.ts';
import { begunBy, type CallContext } from '../../rpc/server.ts';
import { receives, recoveryPoints } from '../../site/leading.ts';
import { refuseSiteLosses } from '../../site/losses.ts';
import { isSilence } from '../../../common/rpc/silence.ts';
import { changeDocument } from '../../../consensus/change.ts';
import { SITE_KEY } from '../../../consensus/store.ts';
import type { Handlers } from '../handler.ts';

/**
 * How long to wait for an answer of the other site. It is longer than usual, because a site that
 * does not answer counts as lost.
 */
const ASK_MS = 3_000;
/** Before the other site begins a hand-over, it looks for unlogged tables. */
const HAND_OVER_MS = 20_000;
/** Allows a detached site to replay all WAL that it has received. */
const CUT_OFF_MS = 300_000;
/** How long to wait afterwards for the members to admit clients again. */
const OPEN_MS = 10_000;

/**
 * Refuses the call from any site but the linked one: a detached site may still have a valid
 * certificate.
 */
function requirePeer({ view, config }: Agent, { caller }: CallContext): void {
  const peer = view.site?.document.peer.cluster;
  if (isSite(caller) && (peer === undefined || caller !== siteFollowerName(peer)))
    throw new PgorbitError(
      'usage',
      `${siteNamed(caller)} is not a site of cluster ${config.cluster}`,
    );
}

function present(agent: Agent): { revision: number; document: SiteDocument } {
  if (agent.view.site !== null) return agent.view.site;
  throw new PgorbitError(
    'usage',
    `cluster ${agent.config.cluster} is on its own: it has no other site`,
    { hint: '`standby_of` in the manifest of another cluster makes that one a site of this' },
  );
}

async function peerNow(
  agent: Agent,
  { peer }: SiteDocument,
  signal: AbortSignal,
): Promise<{ answers: boolean; epoch: number }> {
  try {
    const { site } = await agent.keeper.line.call(
      peer,
      'GET /v1/site',
      { from: agent.config.clusterId },
      { timeoutMs: ASK_MS, signal },
    );
    return { answers: true, epoch: site?.epoch ?? 0 };
  } catch (error) {
    if (!isSilence(error)) throw error;
    // Agents of the other site that know no leading agent also answer with such an error. The site
    // then counts as down.
    return { answers: false, epoch: 0 };
  }
}

/** The links are unknown if another agent has become the leading one. */
async function awaitCutOff(
  { view, keeper, decider }: Agent,
  signal: AbortSignal,
): Promise<{ cutOff?: Links }> {
  const isDone = await until(
    () => (view.site ?? view.detachedSite) === null,
    CUT_OFF_MS,
    50,
    signal,
  );
  const { links, error } = keeper.cutter;
  if (isDone) {
    const isOpen = (group: string): boolean =>
      Object.values(decider.seen(group)).every(
        ({ report }) => writeObstacle(report.problems)?.code !== 'clients-refused',
      );
    await until(() => view.groups.keys().every(isOpen), OPEN_MS, 50, signal);
    return links === null ? {} : { cutOff: links };
  }
  throw new PgorbitError(
    'timed-out',
    `this site is detached, but not yet cut off from other systems: ${error === undefined ? 'a group has no primary' : toReport(error).message}`,
    {
      hint: 'the agents go on trying, and such a group admits no clients meanwhile; `pgorbit site detach --yes` waits for them again',
    },
  );
}

export const SITES_HANDLERS = {
  'GET /v1/site': async (agent, { from }) => agent.keeper.answerTo(from),

  'POST /v1/site/certificate': async (agent, { request }, context) => {
    requirePeer(agent, context);
    return agent.enrolment.certifySite(request);
  },

  'POST /v1/site/admit': async (agent, { request, peer }) => {
    const { site, cluster, secrets } = agent.view;
    if (cluster === null || secrets === null)
      throw new PgorbitError(
        'state-conflict',
        `cluster ${agent.config.cluster} is still being created`,
        { hint: 'wait until `pgorbit up` is done there' },
      );
    if (site !== null && site.document.peer.clusterId !== peer.clusterId) {
      throw new PgorbitError(
        'unsafe',
        `cluster ${agent.config.cluster} has another site already: ${site.document.peer.cluster}`,
        { hint: `\`pgorbit site detach --cluster ${agent.config.cluster}\` detaches it` },
      );
    }
    if (site?.document.role === 'standby')
      throw new PgorbitError('unsafe', `cluster ${agent.config.cluster} is a standby itself`, {
        hint: `name the primary site: ${site.document.peer.cluster}`,
      });
    const taken = Object.values(cluster.document.spec.groups)
      .flatMap((group) => Object.keys(group.members))
      .find((member) => slotName(member) === siteSlotName(peer.cluster));
    if (taken !== undefined)
      throw new PgorbitError(
        'unsafe',
        `cluster ${agent.config.cluster} has a member ${taken}, whose slot would be that of the other site`,
        { hint: 'give the new cluster another name' },
      );
    const { ca, cert } = await agent.enrolment.certifySite(request);
    const document: SiteDocument =
      site === null ? newSite('primary', peer, 1) : { ...site.document, peer };
    await agent.keeper.write(site?.revision ?? 0, document);
    agent.tell({
      level: 'info',
      kind: 'site-added',
      message: `${peer.cluster} becomes the standby site of this cluster`,
    });
    return {
      cluster: agent.config.cluster,
      clusterId: agent.config.clusterId,
      ...agent.keeper.reachedAt(),
      ca,
      cert,
      epoch: document.epoch,
      secrets,
    };
  },

  'POST /v1/site/switchover': async (agent, { to, acceptLoss = false }, context) => {
    requirePeer(agent, context);
    await agent.decider.awaitNews();
    const { revision, document } = present(agent);
    const ask = agent.keeper.ask(document);
    const wanted = to ?? otherSite(ask);
    let act = switchover(ask, wanted, begunBy(context), acceptLoss);
    if (act.do === 'write' && act.document.handOver !== null && !acceptLoss) {
      await refuseSiteLosses(agent, ask.answer!);
      // Another operation may have begun meanwhile.
      act = switchover(agent.keeper.ask(document), wanted, begunBy(context));
    }
    if (act.do === 'ask-peer') {
      if (isSite(context.caller))
        throw new PgorbitError(
          'state-conflict',
          'the two sites do not agree yet who is the primary one',
          { hint: 'try again in a moment' },
        );
      return agent.keeper.line.call(
        document.peer,
        'POST /v1/site/switchover',
        { to: wanted, acceptLoss },
        { by: context.by, timeoutMs: HAND_OVER_MS, signal: context.signal },
      );
    }
    if (act.do === 'write') {
      await agent.keeper.write(revision, act.document);
      agent.tell({
        level: 'info',
        kind: 'site-switchover',
        message: `${wanted} is asked to be the primary site`,
      });
    }
    return { to: wanted };
  },

  'POST /v1/site/promote': async (agent, { force }, context) => {
    await agent.decider.awaitNews();
    const { revision, document } = present(agent);
    const peer = await peerNow(agent, document, context.signal);
    // A site that still sends WAL is running, even if none of its agents answers.
    const sends =
      !peer.answers && document.role === 'standby' && (await receives(agent, context.signal));
    const next = promoteSite(agent.keeper.ask(document), {
      force,
      answers: peer.answers || sends,
      peerEpoch: Math.max(
        peer.epoch,
        agent.keeper.heard?.answer.site?.epoch ?? 0,
        agent.keeper.heard?.answer.site?.handOver?.epoch ?? 0,
      ),
    });
    if (next === null) return { epoch: document.epoch, points: {} };
    const points = await recoveryPoints(agent, context.signal);
    await agent.keeper.write(revision, next);
    agent.tell({
      level: 'warning',
      kind: 'site-promoted',
      message: `a user made this site the primary one in epoch ${next.epoch}, without ${document.peer.cluster}`,
    });
    return { epoch: next.epoch, points };
  },

  'POST /v1/site/detach': async (agent, { leaving, destroying = leaving }, context) => {
    requirePeer(agent, context);
    const { view, keeper } = agent;
    if (view.detachedSite !== null && !isSite(context.caller)) {
      const peer = view.detachedSite.document.peer.cluster;
      return { told: true, peer, ...(await awaitCutOff(agent, context.signal)) };
    }
    const { document } = present(agent);
    const peer = document.peer.cluster;
    const isStandby = document.role === 'standby';
    const cutsOff = isStandby && destroying !== true;
    // Only its own administrators can hold its workers, so a standby site stays one until they detach it.
    if (cutsOff && isSite(context.caller)) return { told: true, peer };
    if (cutsOff) await refuseWorkers(agent);
    let told = isStandby || isSite(context.caller);
    if (isStandby && !isSite(context.caller)) {
      try {
        await keeper.line.call(
          document.peer,
          'POST /v1/site/detach',
          {},
          { timeoutMs: ASK_MS, signal: context.signal },
        );
      } catch (error) {
        if (!(error instanceof PgorbitError)) throw error;
        told = error.code === 'usage';
      }
    }
    if (destroying === true) return { told, peer };
    keeper.cutter.forget();
    // The document may have changed during the call, so replace it whatever its revision is.
    await changeDocument<SiteDocument>(agent.store, SITE_KEY, () =>
      cutsOff ? { ...document, isDetached: true } : null,
    );
    agent.decider.soon();
    keeper.look();
    agent.tell({
      level: 'warning',
      kind: 'site-detached',
      message: `this cluster is on its own now: ${peer} was detached from it`,
    });
    return { told, peer, ...(cutsOff && (await awaitCutOff(agent, context.signal))) };
  },
} satisfies Partial<Handlers>;
