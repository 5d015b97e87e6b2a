import { readdirSync, readFileSync } from 'node:fs';
import { describe, expect, it } from 'vitest';
import type { StoredVolume } from '../model/spec.ts';
import { CLUSTER } from './documents.ts';
import { decode } from './format.ts';
import { APPLIED_FILE } from './home.ts';
import { decodeVolume, encodeVolume, volumeNamed, volumesOf } from './volumes.ts';

const TESTDATA = new URL('testdata/', import.meta.url);

/** The specs that earlier releases have written: as they were stored, and after decoding. */
const samples = readdirSync(TESTDATA).flatMap((file) =>
  readFileSync(new URL(file, TESTDATA), 'utf8')
    .trim()
    .split('\n')
    .map((line) => JSON.parse(line))
    .filter(([name, value]) => ['CLUSTER', 'APPLIED_FILE'].includes(name) && value.spec !== null)
    .map(([name, value]) => ({
      stored: Object.values<StoredVolume>(value.spec.volumes),
      spec: (name === 'CLUSTER' ? decode(CLUSTER, value, file) : decode(APPLIED_FILE, value, file))
        .spec,
    })),
);

describe('the volumes that earlier releases have stored', () => {
  it('include all kinds, with and without an image', () => {
    const found = samples.flatMap(({ spec }) => volumesOf(spec));
    expect(
      new Set(found.map(({ kind, host, size }) => `${kind} ${host} ${size !== null}`)),
    ).toEqual(
      new Set(['shared null false', 'shared null true', 'network storage true', 'ceph null true']),
    );
  });

  it('are encoded to the same bytes', () => {
    for (const { stored, spec } of samples)
      expect(JSON.stringify(volumesOf(spec).map(encodeVolume))).toBe(JSON.stringify(stored));
  });

  it('stay as they are in the spec, which is stored and sent again', () => {
    for (const { stored, spec } of samples) {
      volumesOf(spec);
      expect(JSON.stringify(Object.values(spec!.volumes))).toBe(JSON.stringify(stored));
    }
  });

  it('keep fields that no release knows yet', () => {
    for (const volume of samples.flatMap(({ stored }) => stored)) {
      const later = { ...volume, later: [1] };
      expect(JSON.stringify(encodeVolume(decodeVolume(later)))).toBe(JSON.stringify(later));
    }
  });
});

it('finds a volume by its name, and none for a group on local storage', () => {
  const volumes = { main: { name: 'main', path: '/v', driver: 'auto', size: null } } as const;
  expect(volumeNamed({ volumes }, 'main')).toMatchObject({ kind: 'shared', path: '/v' });
  expect(volumeNamed({ volumes }, 'other')).toBeUndefined();
  expect(volumeNamed({ volumes }, null)).toBeUndefined();
});
