/** Before an agent starts a primary, it asks whether the other site has taken over. */
import { expect, it, onTestFinished } from 'vitest';
import type { SiteAnswer, SiteDocument } from '../../model/site.ts';
import { newSite } from '../../decide/site/document.ts';
import { silentLog } from '../../system/testing/silent-log.ts';
import type { ClusterView } from '../documents.ts';
import { certifySite } from '../../common/identity/ca.ts';
import { makeKey, publicKeyOf } from '../../common/identity/request.ts';
import { startRpcServer } from '../rpc/server.ts';
import { testCluster } from '../testing/identities.ts';
import { SiteGate } from './gate.ts';
import { answer as answerOf } from '../../decide/site/testing/build.ts';
import { siteState } from '../../common/api/calls/sites.ts';

/** This site is the primary one in epoch 1. Tests can change the other site's answer. */
async function setUp(): Promise<{
  gate: SiteGate;
  view: { site: { revision: number; document: SiteDocument } | null };
  answer: SiteAnswer;
  asked: string[];
  changes: () => number;
}> {
  const there = await testCluster('id-b');
  const answer = answerOf({ role: 'standby' });
  const asked: string[] = [];
  const { port, close } = await startRpcServer({
    address: '127.0.0.1',
    port: 0,
    identity: await there.host('h1'),
    log: silentLog(),
    routes: new Map([
      [
        siteState.name,
        {
          ...siteState,
          handle: async (request, { caller }) => {
            asked.push(`${caller} ${(request as { from: string }).from}`);
            return answer;
          },
        },
      ],
    ]),
  });
  const key = makeKey();
  const peer = {
    cluster: 'shop-b',
    clusterId: 'id-b',
    agents: [{ host: 'h1', address: '127.0.0.1', port }],
    addresses: [],
    ca: there.authority.cert,
    cert: await certifySite(there.authority, 'a', publicKeyOf(key)),
    key,
  };
  const view = { site: { revision: 1, document: newSite('primary', peer, 1) } };
  let changes = 0;
  const gate = new SiteGate({
    clusterId: 'id-a',
    view: view as unknown as ClusterView,
    store: { leadership: () => ({ leader: null, self: false, term: 1 }) },
    onChange: () => (changes += 1),
    log: silentLog(),
  });
  onTestFinished(async () => {
    gate.close();
    await close();
  });
  return { gate, view, answer, asked, changes: () => changes };
}

it('lets primaries start if the other site says that it is the standby', async () => {
  const { gate, asked } = await setUp();
  await gate.pass(new AbortController().signal);
  expect(gate.superseded()).toBe(false);
  expect(asked).toEqual(['site:a id-a']);
});

it('blocks primaries after the other site has taken over, until this site is recorded as a standby', async () => {
  const { gate, view, answer, changes } = await setUp();
  answer.site = { role: 'primary', epoch: 2, handOver: null, declined: 0 };
  let passed = false;
  const passing = gate.pass(new AbortController().signal).then(() => (passed = true));
  await expect.poll(() => gate.superseded()).toBe(true);
  expect([passed, changes()]).toEqual([false, 1]);
  view.site = { revision: 2, document: { ...view.site!.document, role: 'standby', epoch: 2 } };
  await passing;
  expect(gate.superseded()).toBe(false);
});

it('ignores a primary site whose epoch is not later, and an answer from the wrong cluster', async () => {
  const { gate, answer } = await setUp();
  answer.site = { role: 'primary', epoch: 1, handOver: null, declined: 0 };
  await gate.pass(new AbortController().signal);
  expect(gate.superseded()).toBe(false);
  Object.assign(answer, {
    clusterId: 'id-c',
    site: { role: 'primary', epoch: 9, handOver: null, declined: 0 },
  });
  await gate.pass(new AbortController().signal);
  expect(gate.superseded()).toBe(false);
});

it('makes no request on a standby site, or if there is no other site', async () => {
  const { gate, view, asked } = await setUp();
  view.site = { revision: 2, document: { ...view.site!.document, role: 'standby' } };
  await gate.pass(new AbortController().signal);
  view.site = null;
  await gate.pass(new AbortController().signal);
  expect(asked).toEqual([]);
});
