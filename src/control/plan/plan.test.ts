import { describe, expect, it } from 'vitest';
import { clusterSpec, groupSpec, twoMembers } from '../../decide/cluster/testing/specs.ts';
import { planAgents } from './agents.ts';
import { keepMajor } from '../../decide/cluster/compare.ts';
import { chooseImageFs, demoSize, imageObstacle } from '../../volume/image-fs.ts';
import { judgeMemory, memorySetting } from '../../common/checks/memory.ts';

const GB = 1024 ** 3;
const MB = 1024 ** 2;
const base = twoMembers();

describe('keepMajor', () => {
  const of = (version: number | null, bin: string | null = null): typeof base => ({
    ...base,
    engine: { kind: 'postgres', version, bin },
  });

  it('keeps the running version if the manifest specifies none', () => {
    expect(keepMajor(of(15), of(null), null).engine.version).toBe(15);
    expect(keepMajor(of(15), of(18), 15).engine.version).toBe(18);
    expect(keepMajor(of(null), of(null), 15).engine.version).toBe(15);
    expect(keepMajor(of(null), of(null), null).engine.version).toBe(null);
    expect(keepMajor(of(15), of(null, '/opt/bin'), 15).engine).toEqual({
      kind: 'postgres',
      version: null,
      bin: '/opt/bin',
    });
  });
});

describe('planAgents', () => {
  const file = {
    format: 1 as const,
    cluster: 'shop',
    clusterId: 'id',
    founders: ['h1', 'h2'],
    remote: [],
    agents: [
      { host: 'h1', address: '127.0.0.1', port: 7400 },
      { host: 'h2', address: '127.0.0.1', port: 7401 },
    ],
  };

  it('keeps ports, and keeps the agent of a removed host until its members are gone', () => {
    const after = clusterSpec(['h1', 'h3'], []);
    expect(planAgents(file, base, after)).toEqual({
      founders: ['h1', 'h2'],
      agents: [
        { host: 'h1', address: '127.0.0.1', port: 7400 },
        { host: 'h3', address: '127.0.0.1', port: null },
        file.agents[1],
      ],
    });
    expect(planAgents(file, null, after).agents).toHaveLength(2);
  });

  it('takes the founders from the manifest only until a manifest has been applied', () => {
    expect(planAgents(file, base, clusterSpec(['h2'], [])).founders).toEqual(['h1', 'h2']);
    expect(planAgents(file, null, clusterSpec(['h2'], [])).founders).toEqual(['h2']);
  });
});

describe('memory', () => {
  it('reads sizes as PostgreSQL does', () => {
    expect(memorySetting('128MB', 8192)).toBe(128 * MB);
    expect(memorySetting('16384', 8192)).toBe(128 * MB);
    expect(memorySetting("'1GB'", 8192)).toBe(GB);
    expect(memorySetting('lots', 8192)).toBeNull();
  });

  const judge = (
    settings: Record<string, string>,
    facts: { memory: number; devShm: number | null },
  ) => judgeMemory([{ group: groupSpec('main', {}, settings), count: 3 }], facts)?.code ?? null;

  it('refuses more memory than the machine has', () => {
    expect(judge({}, { memory: GB, devShm: 64 * MB })).toBeNull();
    expect(judge({ shared_buffers: '400MB' }, { memory: GB, devShm: 64 * MB })).toBe(
      'shared-memory',
    );
    expect(judge({}, { memory: 300 * MB, devShm: 64 * MB })).toBe('shared-memory');
    expect(judge({}, { memory: GB, devShm: null })).toBe('shared-memory');
    expect(judge({}, { memory: GB, devShm: 1 * MB })).toBe('shared-memory');
    expect(judge({ dynamic_shared_memory_type: 'mmap' }, { memory: GB, devShm: null })).toBeNull();
    expect(judge({ min_dynamic_shared_memory: '64MB' }, { memory: GB, devShm: 64 * MB })).toBe(
      'shared-memory',
    );
  });
});

describe('image volumes', () => {
  const all = {
    root: true,
    loop: true,
    btrfsProgs: true,
    xfsProgs: true,
    kernelBtrfs: true,
    kernelXfs: true,
  };

  it('use btrfs, or XFS if the driver or the machine requires it', () => {
    expect(chooseImageFs('auto', all)).toBe('btrfs');
    expect(chooseImageFs('reflink', all)).toBe('xfs');
    expect(chooseImageFs('auto', { ...all, kernelBtrfs: false })).toBe('xfs');
    expect(chooseImageFs('btrfs', { ...all, kernelBtrfs: false })).toBe('btrfs');
  });

  it('report missing tools, and how to install them', () => {
    expect(imageObstacle('btrfs', all)).toBeNull();
    expect(imageObstacle('btrfs', { ...all, root: false })?.code).toBe('permission');
    expect(imageObstacle('btrfs', { ...all, loop: false })?.message).toContain('loop');
    expect(imageObstacle('xfs', { ...all, xfsProgs: false })?.hint).toBe(
      'apt-get install xfsprogs',
    );
    expect(imageObstacle('btrfs', { ...all, kernelBtrfs: false })?.message).toContain('kernel');
  });

  it('are smaller if the disk has little free space', () => {
    expect([100 * GB, 5 * GB, 3.2 * GB, GB].map(demoSize)).toEqual([2 * GB, GB, 768 * MB, null]);
  });
});
