/** What an agent finds out about machines: the troubles of its own host, and why other hosts are silent. */
import { readRoot } from '../../common/identity/own-root.ts';
import type { ReportRequest } from '../../contract/reports.ts';
import { ownCertificates } from '../../decide/cluster/authorities.ts';
import { toReport } from '../../system/errors.ts';
import { reason, type Reason } from '../../model/health.ts';
import { lacksDescriptors } from '../../system/descriptors.ts';
import { readFile } from '../../system/paths/fs.ts';
import { reportsOf, type Services } from '../host/services.ts';
import type { Needs } from '../needs.ts';
import { Silences } from './silences.ts';

export type FindingsNeeds = Needs<'config' | 'members' | 'view'> & { services: Services };

/** Unlike childrenOf(), this does not read the files of every process. */
async function withChildren(pid: number): Promise<number[]> {
  const children = await readFile(`/proc/${pid}/task/${pid}/children`, 'utf8').catch(() => '');
  return [pid, ...(children.match(/\d+/g) ?? []).map(Number)];
}

export class Findings {
  readonly silences = new Silences();
  /** For the agent's report. */
  notices: Reason[] = [];
  certificates: NonNullable<ReportRequest['certificates']> = [];
  /** On the leading agent: why groups are not tightened yet. */
  readonly access = new Map<string, Reason[]>();
  /** On the leading agent: why a certificate is not verified, by the group and the file. */
  unverified = new Map<string, string>();

  async refreshCertificates({ config: { host }, view }: FindingsNeeds): Promise<void> {
    const spec = view.cluster?.document.spec;
    const found = Object.values(spec?.groups ?? {}).flatMap((group) =>
      ownCertificates(spec!, group)
        .filter(({ hosts }) => hosts.includes(host))
        .map(({ file }) =>
          readRoot(file, spec!.hosts[host]!.address, group.settings['ssl_ca_file']).then(
            (root) => ({ group: group.name, file, root }),
            (error: unknown) => {
              const { message, hint } = toReport(error);
              return { group: group.name, file, problem: `on ${host}, ${message} (${hint})` };
            },
          ),
        ),
    );
    this.certificates = await Promise.all(found);
  }

  /**
   * Renews `notices` with the programs on this host that have run out of file descriptors, and the
   * certificates that its routers have refused.
   */
  async refreshNotices({
    config,
    members,
    services,
  }: FindingsNeeds): Promise<{ agentLacksDescriptors: boolean }> {
    const programs = new Set<string>();
    const agentLacksDescriptors = await lacksDescriptors(process.pid);
    if (agentLacksDescriptors) programs.add('the agent');
    for (const { member, pid } of members.reports())
      if (pid !== null && (await lacksDescriptors(pid))) programs.add(member);
    for (const { pid } of reportsOf(services).routers ?? [])
      for (const one of pid === null ? [] : await withChildren(pid))
        if (await lacksDescriptors(one)) programs.add('a router');
    const refused = services.routers.runners().flatMap((one) => one.certificate.problem ?? []);
    this.notices = [...new Set(refused)].map((why) =>
      reason('certificate-refused', config.host, { why }),
    );
    if (programs.size > 0)
      this.notices.push(
        reason('descriptors-used-up', config.host, { programs: [...programs].join(', ') }),
      );
    return { agentLacksDescriptors };
  }
}
