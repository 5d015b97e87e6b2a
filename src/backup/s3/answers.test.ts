/** An answer with status 200 counts only if its body is complete. */
import { afterEach, describe, expect, it } from 'vitest';
import { cleanUpIn, errorOf } from '../../system/testing/fixtures.ts';
import { TestS3 } from '../testing/s3-server.ts';
import { readCompletion, readObjects, readUploadId, readUploads } from './answers.ts';
import { LIMITS, S3Client } from './client.ts';
import { BrokenAnswer } from './explain.ts';

const cleanup = cleanUpIn(afterEach);
const ERROR = '<Error><Code>InternalError</Code></Error>';
const OBJECTS = `<?xml version="1.0"?>
<ListBucketResult xmlns="http://s3.amazonaws.com/doc/2006-03-01/"><Prefix>a/</Prefix><Marker/>
  <IsTruncated>true</IsTruncated><NextContinuationToken>t&#x3D;</NextContinuationToken>
  <Contents><Key>a/it&#39;s &amp;amp; </Key><LastModified>1970-01-01T00:00:01Z</LastModified><Size>3</Size></Contents>
  <CommonPrefixes><Prefix>a/b/</Prefix></CommonPrefixes></ListBucketResult>`;
const UPLOADS =
  '<ListMultipartUploadsResult><IsTruncated>true</IsTruncated><NextKeyMarker>k</NextKeyMarker><Upload><Key>k</Key><UploadId>1</UploadId></Upload></ListMultipartUploadsResult>';

describe('answers', () => {
  it('are read with their entities and markers', () => {
    expect(readObjects(OBJECTS)).toEqual({
      values: [{ key: "a/it's &amp; ", size: 3, modifiedMs: 1000 }],
      prefixes: ['a/b/'],
      next: { 'continuation-token': 't=' },
    });
    expect(readUploads(UPLOADS)).toEqual({
      uploads: [{ key: 'k', id: '1' }],
      next: { 'key-marker': 'k', 'upload-id-marker': '' },
    });
    expect(() => readUploads(UPLOADS.replace('>k</Next', '></Next'))).toThrow(BrokenAnswer);
  });

  it.each<[string, (text: string) => unknown, string]>([
    ['objects', readObjects, OBJECTS],
    ['uploads', readUploads, UPLOADS],
    [
      'a new upload',
      readUploadId,
      '<InitiateMultipartUploadResult><UploadId>1</UploadId></InitiateMultipartUploadResult>',
    ],
    [
      'a completed upload',
      readCompletion,
      '  <CompleteMultipartUploadResult><ETag>1</ETag></CompleteMultipartUploadResult>',
    ],
  ])('about %s are refused if they are cut off anywhere, or hold an error', (_name, read, text) => {
    read(text);
    for (let at = 0; at < text.length; at++) {
      expect(() => read(text.slice(0, at))).toThrow(BrokenAnswer);
      if (text[at] === '<')
        expect(() => read(text.slice(0, at) + ERROR + text.slice(at))).toThrow(BrokenAnswer);
    }
    for (const other of [ERROR, '<html><body>Sign in</body></html>', text + text])
      expect(() => read(other)).toThrow(BrokenAnswer);
  });
});

describe('a list', () => {
  it.each<[string, (text: string) => string]>([
    ['holds an error', () => ERROR],
    ['is cut off', (text) => text.slice(0, text.indexOf('</Contents>') + 11)],
    ['is empty', () => ''],
    ['lacks its token', (text) => text.replace(/<NextCont.*Token>/, '')],
    [
      'leads to itself',
      (text) => text.replace(/(<NextContinuationToken>)[^<]*/, `$1${btoa('p/2')}`),
    ],
  ])('asks again for a page that %s, and never ends early', async (_name, change) => {
    const s3 = await TestS3.start(cleanup, { page: 2 });
    const limits = { ...LIMITS, tries: 3, firstWait: 1 };
    const client = new S3Client(s3.settings(), new AbortController().signal, limits);
    for (const name of '12345') await client.put(`p/${name}`, Buffer.from(name));
    let left = 2;
    s3.fault = ({ query }) =>
      query['continuation-token'] === btoa('p/2') && left-- > 0 ? { kind: 'body', change } : null;
    const pages: string[] = [];
    for await (const { values } of client.pages('p/', true))
      pages.push(values.map(({ key }) => key).join());
    expect(pages).toEqual(['p/1,p/2', 'p/3,p/4', 'p/5']);
    expect(s3.asked.filter(({ method }) => method === 'GET')).toHaveLength(5);
    left = 3;
    expect(await errorOf(client.list('p/', true))).toMatchObject({ code: 'operation-failed' });
  });
});
