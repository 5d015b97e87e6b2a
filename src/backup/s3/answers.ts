/**
 * Reads the XML answers of an S3 server. Pure. Status 200 proves nothing: the body may be cut off,
 * hold an error, or come from a proxy ("A 200 OK response can contain valid or invalid XML",
 * ListObjectsV2 in the S3 API). Each function throws BrokenAnswer unless the answer is complete.
 */
import type { StoredValue } from '../store.ts';
import { BrokenAnswer } from './explain.ts';

export interface ObjectsPage {
  values: StoredValue[];
  /** The common prefixes, as the server sends them: complete, and ending with `/`. */
  prefixes: string[];
  /** The query parameters that ask for the next page. Null on the last page. */
  next: Record<string, string> | null;
}

export interface UploadsPage {
  uploads: { key: string; id: string }[];
  next: Record<string, string> | null;
}

export function readObjects(text: string): ObjectsPage {
  const list = rootOf(text, 'ListBucketResult');
  return {
    values: childrenOf(list, 'Contents').map((one) => {
      const size = required(one, 'Size');
      const modifiedMs = Date.parse(required(one, 'LastModified'));
      if (!/^\d+$/.test(size) || Number.isNaN(modifiedMs))
        throw new BrokenAnswer('a list has an object with an invalid size or time');
      return { key: required(one, 'Key'), size: Number(size), modifiedMs };
    }),
    prefixes: childrenOf(list, 'CommonPrefixes').flatMap((one) =>
      childrenOf(one, 'Prefix').map(textOf),
    ),
    next: isTruncated(list)
      ? { 'continuation-token': required(list, 'NextContinuationToken') }
      : null,
  };
}

export function readUploads(text: string): UploadsPage {
  const list = rootOf(text, 'ListMultipartUploadsResult');
  const uploads = childrenOf(list, 'Upload').map((one) => ({
    key: required(one, 'Key'),
    id: required(one, 'UploadId'),
  }));
  if (!isTruncated(list)) return { uploads, next: null };
  // Some servers send only one of the two markers.
  const next = {
    'key-marker': optional(list, 'NextKeyMarker') ?? '',
    'upload-id-marker': optional(list, 'NextUploadIdMarker') ?? '',
  };
  if (Object.values(next).every((marker) => marker === ''))
    throw new BrokenAnswer('the answer lacks NextKeyMarker');
  return { uploads, next };
}

export function readUploadId(text: string): string {
  return required(rootOf(text, 'InitiateMultipartUploadResult'), 'UploadId');
}

/** The server sends status 200 before it has put the parts together, which may still fail. */
export function readCompletion(text: string): void {
  rootOf(text, 'CompleteMultipartUploadResult');
}

/** The code of the error that `text` consists of. Null for any other text. */
export function errorCodeIn(text: string): string | null {
  return /<Error[\s>][^]*?<Code>([\w.]+)<\/Code>/.exec(text)?.[1] ?? null;
}

interface Element {
  name: string;
  text: string;
  children: Element[];
}

/** A declaration, a comment, a CDATA section, a tag, or text. */
const TOKEN =
  /<\?[^]*?\?>|<!--[^]*?-->|<!\[CDATA\[([^]*?)\]\]>|<(\/?)([\w:.-]+)([^<>]*)>|([^<]+)/gy;

function rootOf(text: string, name: string): Element {
  const top: Element = { name: '', text: '', children: [] };
  const open = [top];
  let end = 0;
  for (const [all, raw, closing, tag, rest, plain] of text.matchAll(TOKEN)) {
    const parent = open.at(-1)!;
    if (tag === undefined) parent.text += raw ?? unescape(plain ?? '');
    else if (closing === '/') {
      if (parent.name !== tag) break;
      open.pop();
    } else {
      if (tag === 'Error')
        throw new BrokenAnswer(
          `the answer holds the error ${errorCodeIn(text) ?? 'without a code'}`,
        );
      const element: Element = { name: tag, text: '', children: [] };
      parent.children.push(element);
      if (!rest!.endsWith('/')) open.push(element);
    }
    end += all.length;
  }
  const [root, ...others] = top.children;
  if (end < text.length || open.length > 1 || top.text.trim() !== '' || others.length > 0)
    throw new BrokenAnswer('the answer is cut off, or is no XML');
  if (root?.name !== name) throw new BrokenAnswer(`the answer is no ${name}`);
  return root;
}

const ENTITIES: Record<string, string> = { amp: '&', lt: '<', gt: '>', quot: '"', apos: "'" };

function unescape(text: string): string {
  return text.replaceAll(
    /&(?:#(x[\da-f]{1,5}|\d{1,6})|(\w+));/gi,
    (all, number: string | undefined, name: string) =>
      number === undefined ? (ENTITIES[name] ?? all) : String.fromCodePoint(Number(`0${number}`)),
  );
}

const childrenOf = (element: Element, name: string): Element[] =>
  element.children.filter((child) => child.name === name);

/** Makes a copy, because in V8 a part of a string keeps the whole string in memory. */
const textOf = (element: Element): string => Buffer.from(element.text).toString();

function optional(element: Element, name: string): string | null {
  const found = element.children.find((child) => child.name === name);
  return found === undefined || found.text === '' ? null : textOf(found);
}

function required(element: Element, name: string): string {
  const text = optional(element, name);
  if (text === null) throw new BrokenAnswer(`the answer lacks ${name}`);
  return text;
}

function isTruncated(list: Element): boolean {
  const text = required(list, 'IsTruncated').trim().toLowerCase();
  if (text !== 'true' && text !== 'false')
    throw new BrokenAnswer('the answer does not say whether the list is complete');
  return text === 'true';
}
