/** Cuts primaries off, and checks that at most one member answers /primary with 200. */
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { expect, onTestFinished } from 'vitest';
import { forward } from '../../chaos/machines/forward.ts';
import { upAndJoin } from '../../chaos/machines/join.ts';
import { type Lab } from '../../chaos/machines/lab.ts';
import type { StatusDocument } from '../../src/model/api.ts';
import { PrimaryWatch, statusAt } from './checks.ts';
import { signal } from './host.ts';
import { DEBIAN_15 } from './scenes.ts';

export const HOSTS = ['h1', 'h2', 'h3'];
const MEMBERS = HOSTS.map((host) => host.replace('h', 'n'));
const PATIENT = { timeout: 120_000 };

/** Creates the cluster, and returns the path of its manifest. */
export async function upWithChecks(
  lab: Lab,
  hosts: string[],
  group: string,
  volumes = '',
): Promise<string> {
  const manifest = join(lab.shared, 'shop.yaml');
  await writeFile(
    manifest,
    `cluster: shop
monitoring: true
engine: { kind: postgres, version: ${DEBIAN_15} }
hosts:
${hosts.map((name) => `  ${name}: ${lab.machine(name).address}`).join('\n')}
${volumes}
groups:
  main:
    ${group}
    settings: { shared_buffers: 16MB }
    members: { n1: { host: h1, role: primary }, n2: { host: h2 }, n3: { host: h3 } }
`,
  );
  await upAndJoin(Object.fromEntries(hosts.map((name) => [name, lab.machine(name)])), manifest);
  return manifest;
}

/** Has the primary replaced three times, beginning with `first`, and returns the last one. */
export async function expectOnePrimary(lab: Lab, first: string): Promise<string> {
  const machineOf = (member: string) => lab.machine(member.replace('n', 'h'));
  const healthy = async () =>
    await expect
      .poll(
        async () => {
          const { stdout } = await lab.machine('h1').cli('status', '--json');
          const { groups, agents } = JSON.parse(stdout) as Partial<StatusDocument>;
          return [groups?.[0]?.state, agents?.some(({ state }) => state === 'unreachable')];
        },
        { ...PATIENT, interval: 2_000 },
      )
      .toEqual(['healthy', false]);
  const urls: Record<string, string> = {};
  for (const member of MEMBERS)
    urls[member] = `http://127.0.0.1:${(await forward(lab.switch, machineOf(member), 8008)).port}`;
  const watch = new PrimaryWatch(urls);
  onTestFinished(() => watch.stop());
  const expected = [first];
  const primary = () => expected.at(-1)!;
  const others = () => lab.machines.filter((one) => one !== machineOf(primary()));
  const replaced = async () => {
    const old = primary();
    await expect
      .poll(() => watch.primaries().filter((one) => one !== old), PATIENT)
      .toHaveLength(1);
    expected.push(watch.primaries().find((one) => one !== old)!);
  };
  await expect.poll(() => watch.primaries()).toEqual([first]);

  const local = "fetch('http://127.0.0.1:8008/leader').then(({ status }) => console.log(status))";
  expect((await machineOf(first).run([process.execPath, '-e', local])).stdout).toBe('200\n');

  // The primary's machine is cut off in both directions, and then hears but is not heard.
  for (const isMute of [false, true]) {
    const [old, own] = [primary(), [machineOf(primary())]];
    const heal = await lab.switch.block(
      { from: own, to: others() },
      ...(isMute ? [] : [{ from: others(), to: own }]),
    );
    await replaced();
    await expect.poll(() => statusAt(`${urls[old]}/primary`)).toBe(503);
    await heal();
    await healthy();
  }

  // It is frozen, and continues when its successor has long been answering.
  const frozen = machineOf(primary()).processes();
  signal(frozen, 'SIGSTOP');
  await replaced();
  signal(frozen, 'SIGCONT');
  await healthy();

  await expect.poll(() => watch.primaries()).toEqual([primary()]);
  expect(watch.succession()).toEqual(expected);
  return primary();
}
