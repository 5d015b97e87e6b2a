import { execFileSync } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describe, expect, onTestFinished, test } from 'vitest';
import { isRoot } from '../../system/paths/trust.ts';
import { checkImageContent } from './image-content.ts';

function check(change: string): Promise<string[]> {
  const cwd = mkdtempSync(join(tmpdir(), 'pgorbit-image-'));
  onTestFinished(() => rmSync(cwd, { recursive: true }));
  const sound = 'mkdir -p member/data && : >member/pgorbit.json && chown 26 member/data';
  execFileSync('/bin/sh', ['-c', `${sound} && ${change}`], { cwd });
  return checkImageContent(cwd);
}

describe.skipIf(!isRoot())(`an image of another host${isRoot() ? '' : ' (needs root)'}`, () => {
  test.each([
    'true',
    'ln -s /elsewhere member/data/link',
    ': >dump.sql',
    ': >member.tar',
    'mkdir dumps && chown 26 dumps',
    'ln -s /elsewhere members',
  ])('is used after `%s`', (change) => expect(check(change)).resolves.toEqual(['member']));

  test('is used if it is empty', () => expect(check('rm -r member')).resolves.toEqual([]));

  test.each([
    'rm -r member && ln -s /elsewhere member',
    'rmdir member/data && ln -s /elsewhere member/data',
    'ln -s /elsewhere member.aside-1',
    'ln -s /elsewhere .member.pgorbit-gone',
    'ln -s /elsewhere member.drill',
    'ln -s /elsewhere .member.drill.pgorbit-new',
    'ln -s /elsewhere counter',
    'chown 26 member',
    'chmod 777 .',
    'ln -sf /elsewhere member/pgorbit.json',
    'mkfifo member/lock.1',
    'mkdir member/restore && ln -s /elsewhere member/restore/answer.new',
  ])('is refused after `%s`', (change) =>
    expect(check(change)).rejects.toMatchObject({ code: 'unsafe' }),
  );
});
