/**
 * Lists what was read from a manifest, without secrets. It walks the document itself, so a new key
 * needs no code here. Pure.
 */
import { NOT_SHOWN, shownField } from '../model/conceal.ts';
import type { ClusterSpec } from '../model/spec.ts';
import { groupFields } from './diff.ts';
import { parse } from './parse.ts';
import { canonical } from './spelling.ts';

export interface ManifestValue {
  /** The path of the key, such as `groups.main.logs.format`. The entries of a list count from 1. */
  key: string;
  value: string;
}

const isCollection = (value: unknown): value is object =>
  typeof value === 'object' && value !== null;

function leavesOf(value: unknown, path: string[]): [path: string[], value: unknown][] {
  const isList = Array.isArray(value);
  if (
    !isCollection(value) ||
    (isList ? !value.some(isCollection) : Object.keys(value).length === 0)
  )
    return [[path, value]];
  return Object.entries(value).flatMap(([key, one]) =>
    leavesOf(one, [...path, isList ? String(Number(key) + 1) : key]),
  );
}

/** @param spec what `text` was loaded as, which has the full paths and the normalised quantities */
export function valuesOf(text: string, spec: ClusterSpec): ManifestValue[] {
  const normalised = new Map<string, string>(
    Object.values(spec.groups).flatMap((group) =>
      [
        ...Object.entries(groupFields(group)),
        ...Object.entries(group.settings).map(([name, value]) => [`settings.${name}`, value]),
      ].map(([key, value]) => [`groups.${group.name}.${key}`, value!] as const),
    ),
  );
  return leavesOf(canonical(parse(text).doc.toJS()), []).map(([path, written]) => {
    const [key, name] = [path.join('.'), path.at(-1)!];
    if (path[0] === 'notify' && name === 'url') return { key, value: NOT_SHOWN };
    const value = Array.isArray(written)
      ? written.join(name.startsWith('pg_') || name === 'sql' ? '; ' : ', ')
      : isCollection(written) || written === null
        ? ''
        : (normalised.get(key.replace(/(?<=\.settings\.).*/, (one) => one.toLowerCase())) ??
          String(written));
    return { key, value: shownField(name, value) };
  });
}
