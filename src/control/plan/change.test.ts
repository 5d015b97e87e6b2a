import { describe, expect, it } from 'vitest';
import type { ClusterSpec } from '../../model/spec.ts';
import type { Present } from '../change/present.ts';
import {
  clusterSpec,
  groupSpec,
  groupStatus,
  statusDocument,
  twoMembers,
} from '../../decide/cluster/testing/specs.ts';
import { planChange } from './change.ts';

const inForce = twoMembers();
const agents = ['h1', 'h2'].map((host, i) => ({ host, address: '127.0.0.1', port: 7400 + i }));

/** Returns the state of a running cluster whose current primary is `primary`. */
const running = (primary: string): Present => ({
  file: { format: 1, cluster: 'shop', clusterId: 'id', agents, remote: [], founders: ['h1', 'h2'] },
  applied: null,
  made: { images: [], folders: [] },
  running: ['h1', 'h2'],
  document: { id: 'id', manifest: '', spec: inForce, stopped: false },
  revision: 7,
  status: statusDocument([groupStatus('main', [], { primary })]),
  hosts: { agents: agents.map((agent) => ({ ...agent, control: true })), tokens: [] },
});

const plan = (spec: ClusterSpec, present = running('n1')) =>
  planChange({
    present,
    manifest: { text: '', shown: 'm', source: null, baseDir: '/', spec },
    invited: [],
    isOwn: () => true,
  });

describe('planChange', () => {
  it('keeps the ports of members that stay, and has one change for a new member', () => {
    const wanted = clusterSpec(
      ['h1', 'h2'],
      [
        groupSpec('main', {
          n1: ['h1', 'primary'],
          n2: ['h2', 'replica'],
          n3: ['h1', 'replica'],
        }),
      ],
    );
    const { manifest, changes, selfSufficient } = plan(wanted);
    const { members } = manifest.spec.groups['main']!;
    expect(Object.values(members).map((member) => member.port)).toEqual([5433, 5434, null]);
    expect(changes).toMatchObject([{ op: '+', kind: 'member', name: 'n3' }]);
    expect(selfSufficient).toBe(true);
  });

  it('plans nothing if the cluster already matches the manifest', () => {
    expect(plan(inForce)).toMatchObject({ changes: [], selfSufficient: true, remote: [] });
    expect(plan(inForce, { ...running('n1'), running: ['h1'] }).selfSufficient).toBe(false);
  });

  it('refuses to remove the current primary, whatever role the manifest gives it', () => {
    const without = clusterSpec(['h1', 'h2'], [groupSpec('main', { n1: ['h1', 'primary'] })]);
    expect(() => plan(without, running('n2'))).toThrow("n2 is the primary of group main: it can't");
    expect(plan(without).changes).toMatchObject([{ op: '-', name: 'n2' }]);
  });
});
