import { expect, test } from 'vitest';
import { toReport } from './errors.ts';

test('a read-only file system gets advice, unlike an unforeseen error', () => {
  const failed = (code: string) => toReport(Object.assign(new Error('no'), { code }));
  expect(failed('EROFS').hint).toContain('repair the file system');
  expect(failed('ERR_TLS_CERT_ALTNAME_INVALID').hint).toContain('not for its address');
  expect(failed('EINVAL')).toEqual({ code: 'internal', message: 'no' });
});
