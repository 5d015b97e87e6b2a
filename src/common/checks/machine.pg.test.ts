import { once } from 'node:events';
import { type AddressInfo, createServer } from 'node:net';
import { expect, onTestFinished, test } from 'vitest';
import { loadManifest } from '../../manifest/load.ts';
import { agentDir } from '../../system/home.ts';
import { temporaryFolder } from '../../system/testing/fixtures.ts';
import { claimAgentDir } from '../process/pid-file.ts';
import { checkMachine } from './machine.ts';

test("a host's port may be in use by its own agent, even if that has only just started", async () => {
  const server = createServer().listen(0, '127.0.0.1');
  onTestFinished(() => void server.close());
  await once(server, 'listening');
  const text = `cluster: shop
hosts: { h1: { address: 127.0.0.1, port: ${(server.address() as AddressInfo).port} } }
groups: { main: { storage: local, members: { n1: primary } } }`;
  const loaded = loadManifest(text, { file: 'shop.yaml', baseDir: '/' });
  if (!loaded.ok) throw new Error(JSON.stringify(loaded.errors));
  const home = temporaryFolder();
  const problems = async () => {
    const hosts = { hosts: ['h1'], neighbours: ['h1'], running: [] };
    const specs = { clusterId: 'id', before: loaded.spec, after: loaded.spec };
    const found = await checkMachine({ home, ...hosts, ...specs, volumes: [], mountedLater: [] });
    return found.problems.map(({ code }) => code);
  };
  expect(await problems()).toEqual(['port-in-use']);
  onTestFinished((await claimAgentDir(agentDir(home, 'shop', 'h1'), 'build')).release);
  expect(await problems()).not.toContain('port-in-use');
});
