import { describe, expect, it } from 'vitest';
import { parseHistory } from '../../wal/history.ts';
import { type Aim, type Extent, rankRepositories } from './ranking.ts';

const forkedAt = (lsn: string) => [parseHistory(2, `1\t${lsn}\tno recovery target specified\n`)];

/** It has all commits up to the time `end`, which end at that position. */
const repository = (where: string, end: number, patch: Partial<Extent> = {}): Extent => ({
  where,
  system: 'shop-main-1',
  relatives: [],
  since: 0,
  owner: 'old',
  histories: [],
  end: BigInt(end),
  complete: { at: end, lsn: BigInt(end) },
  ...patch,
});

const usable = (all: Extent[], target: Aim['target'], isNamed = false): string[] =>
  rankRepositories(all, { target, isNamed }).usable.map(({ where }) => where);

describe('repositories with the same history', () => {
  it.each(['latest', 'point', 50, 500] as const)("keep the manifest's order for %s", (target) => {
    expect(usable([repository('a', 100), repository('b', 100)], target)).toEqual(['a', 'b']);
  });

  it('give `latest` from the one whose WAL goes furthest', () => {
    const ahead = repository('b', 100, { end: 120n });
    expect(usable([repository('a', 100), ahead], 'latest')).toEqual(['b', 'a']);
    expect(usable([repository('a', 100), ahead], 'point')).toEqual(['a', 'b']);
  });

  it('use one that was away only for what it has', () => {
    const all = [repository('a', 60), repository('b', 100)];
    expect(usable(all, 'latest')).toEqual(['b']);
    expect(usable(all, 50)).toEqual(['a', 'b']);
    expect(usable(all, 80)).toEqual(['b']);
    expect(usable(all, 'point')).toEqual(['b', 'a']);
    expect(usable(all, 'latest', true)).toEqual(['b', 'a']);
    expect([...rankRepositories(all, { target: 'latest' }).behind]).toEqual([
      ['a', 'its WAL ends at 0/3C, and that of b at 0/64'],
    ]);
  });
});

describe('a repository that has missed a new timeline', () => {
  const present = repository('b', 300, {
    histories: forkedAt('0/10'),
    end: 40n,
    complete: { at: 300, lsn: 40n },
  });

  it('is used neither for `latest` nor for a point, however much WAL it has', () => {
    for (const target of ['latest', 'point', 200] as const)
      expect(usable([repository('a', 100), present], target)).toEqual(['b']);
  });

  it('is the last resort for a time that it has', () => {
    expect(usable([repository('a', 100), present], 50)).toEqual(['b', 'a']);
  });

  it('is not used if the lost cluster has gone on writing there', () => {
    expect(usable([repository('a', 900), { ...present, owner: 'new' }], 500)).toEqual(['b']);
  });

  it('is refused if it has a timeline of its own with that number', () => {
    const rival = repository('a', 100, { histories: forkedAt('0/20') });
    expect(() => usable([rival, present], 'latest')).toThrow('histories of different clusters');
  });
});

describe('repositories with different database systems', () => {
  const upgraded = repository('b', 20, { system: 'shop-main-2', since: 150 });

  it('give the one after the major upgrade', () => {
    const all = [repository('a', 100), { ...upgraded, relatives: ['shop-main-1'] }];
    expect(usable(all, 'latest')).toEqual(['b']);
    expect(usable(all, 50)).toEqual(['a', 'b']);
  });

  it('are refused if no upgrade connects them', () => {
    expect(() => usable([repository('a', 100), upgraded], 'latest')).toThrow('different clusters');
  });
});
