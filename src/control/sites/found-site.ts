/**
 * Creates a cluster as the standby site of another cluster. The two clusters exchange certificates.
 * The standby site uses the primary site's PostgreSQL accounts, because roles are replicated too.
 */
import { requireRelease, type HostRelease } from '../../contract/release.ts';
import { volumesOf } from '../../contract/volumes.ts';
import { runningMajor } from '../../decide/cluster/compare.ts';
import { authorityFrom, certifySite } from '../../common/identity/ca.ts';
import { makeKey, makeRequest, publicKeyOf } from '../../common/identity/request.ts';
import { findEngine } from '../../engine/find.ts';
import { PgorbitError, hasCode } from '../../system/errors.ts';
import type { ClusterSpec, SecretsDocument } from '../../model/spec.ts';
import { adminDir } from '../../system/home.ts';
import { addressesOf, newSite, siteFollowerName } from '../../decide/site/document.ts';
import type { SiteDocument } from '../../model/site.ts';
import { withNamedCluster } from '../../common/client/cluster.ts';
import type { Control } from '../../common/control.ts';
import { lackingSettings } from '../change/older-manifest.ts';
import { ownAuthority } from '../machine/identity.ts';
import type { ClusterFile } from '../../contract/home.ts';

/**
 * Returns the spec with the PostgreSQL major version of the other site, if the manifest names no
 * version: the standby site gets a copy of that site's files. If this machine does not have that
 * version, the spec is returned unchanged, and checkFounding() reports the problem. Throws the
 * errors of checkFounding().
 */
export async function withOthersMajor(control: Control, spec: ClusterSpec): Promise<ClusterSpec> {
  const { standbyOf, engine } = spec;
  if (standbyOf === undefined || engine.version !== null || engine.bin !== null) return spec;
  const version = await ofOther(control, standbyOf, async (_, running) => running);
  if (version === null) return spec;
  try {
    await findEngine({ ...engine, version }, control.home);
  } catch (error) {
    if (hasCode(error, 'engine-missing')) return spec;
    throw error;
  }
  control.progress.note(`${standbyOf} runs PostgreSQL ${version}, and so does ${spec.cluster}`);
  return { ...spec, engine: { ...engine, version } };
}

/**
 * Checks that the new cluster can be a copy of the cluster named in `standby_of`. Throws
 * `no-such-cluster`, `agent-unreachable`, `unsafe`, `operation-failed`.
 * @param major the PostgreSQL major version that the new cluster would run
 */
export async function checkFounding(
  control: Control,
  spec: ClusterSpec,
  major: number,
): Promise<void> {
  const { standbyOf } = spec;
  if (standbyOf === undefined) return;
  await ofOther(control, standbyOf, async (original, other, agents) => {
    const there = Object.keys(original.groups);
    // It may become the standby site in turn.
    if (volumesOf(original).some(({ traits }) => traits.movesImage))
      requireRelease(agents, 'sites-on-ceph', `a second site of ${standbyOf}, which is on Ceph,`);
    const unknown = Object.keys(spec.groups).find((name) => !there.includes(name));
    if (unknown !== undefined)
      throw new PgorbitError(
        'unsafe',
        `cluster ${standbyOf} has no group ${unknown} to be copied`,
        { hint: `its groups: ${there.join(', ')}` },
      );
    for (const name of there.filter((one) => spec.groups[one] === undefined))
      control.progress.warn(
        `group ${name} of ${standbyOf} is not copied: ${spec.cluster} can't take over from it`,
      );
    for (const { name, settings, isDatanode } of Object.values(spec.groups)) {
      const used = new Map(Object.entries(original.groups[name]!.settings));
      const lacking = isDatanode ? [] : lackingSettings(settings, { major, settings: used });
      if (lacking.length > 0)
        control.progress.warn(
          `group ${name} would take over without these settings of ${standbyOf}, on which data can depend: ${lacking.map((one) => one.join(': ')).join('; ')}`,
        );
    }
    if (other !== null && other !== major)
      throw new PgorbitError(
        'unsafe',
        `${standbyOf} runs PostgreSQL ${other}, ${spec.cluster} would run ${major}: these versions cannot read the same data files`,
        { hint: `engine: { version: ${other} }` },
      );
  });
}

/**
 * Calls `look` with the spec and the running major version of the cluster that the new one will
 * follow.
 */
async function ofOther<T>(
  control: Control,
  name: string,
  look: (spec: ClusterSpec, major: number | null, agents: readonly HostRelease[]) => Promise<T>,
): Promise<T> {
  return withNamedCluster(control, name, async (cluster) => {
    const status = await cluster.status();
    return look((await cluster.document()).spec, runningMajor(status), status.agents);
  }).catch((error: unknown) => {
    if (!hasCode(error, 'no-such-cluster')) throw error;
    throw new PgorbitError(
      'no-such-cluster',
      `there is no cluster ${name} in ${control.home}, which standby_of names`,
      {
        hint: `\`pgorbit login\` with a token of ${name} (\`pgorbit host admin-token\` there)`,
        cause: error,
      },
    );
  });
}

/**
 * Registers the new cluster with the other site. Returns the accounts and the site document for the
 * first state of the new cluster.
 */
export async function foundSite(
  control: Control,
  spec: ClusterSpec,
  file: ClusterFile,
): Promise<{ secrets: SecretsDocument; site: SiteDocument }> {
  const { standbyOf } = spec;
  const own = await ownAuthority(adminDir(control.home, file.cluster));
  if (standbyOf === undefined || own === null)
    throw new PgorbitError(
      'state-corrupt',
      `the authority of cluster ${file.cluster} is missing on this machine, which creates the cluster`,
    );
  const keys = { here: makeKey(), there: makeKey() };
  const cert = await certifySite(
    authorityFrom(own.cert, own.key),
    standbyOf,
    publicKeyOf(keys.there),
  );
  const answer = await withNamedCluster(control, standbyOf, (cluster) =>
    cluster.call(
      'POST /v1/site/admit',
      {
        request: makeRequest(siteFollowerName(file.cluster), keys.here),
        peer: {
          cluster: file.cluster,
          clusterId: file.clusterId,
          agents: [...file.agents, ...file.remote],
          addresses: addressesOf(spec.hosts),
          ca: own.cert,
          cert,
          key: keys.there,
        },
      },
      { signal: control.signal },
    ),
  );
  const { epoch, secrets, ...peer } = answer;
  return { secrets, site: newSite('standby', { ...peer, key: keys.here }, epoch) };
}
