/** The text of a manifest, and the file that it was read from. */
import { homedir } from 'node:os';
import { isAbsolute, relative } from 'node:path';
import { realpath } from '../../system/paths/fs.ts';
import { checkSetting } from '../../engine/settings.ts';
import type { ClusterDocument } from '../../model/api.ts';
import type { ClusterSpec } from '../../model/spec.ts';
import { countErrors, formatErrors } from '../../manifest/format.ts';
import { decodeManifest } from '../../manifest/file.ts';
import { loadManifest, type ManifestError } from '../../manifest/load.ts';
import { withFile, writeDurably } from '../../system/durable.ts';
import { errnoOf, PgorbitError } from '../../system/errors.ts';
import { shellWord } from '../../system/shell-word.ts';
import { readApplied, sha256 } from '../../common/client/admin.ts';
import { NEWEST_BY_DEFAULT } from '../../model/versions.ts';
import type { AppliedFile } from '../../contract/home.ts';
import { withHeldName } from '../../system/paths/held.ts';

export interface ManifestInput {
  text: string;
  /** The name of the manifest in messages. */
  shown: string;
  /** Set if a command has had the manifest in force edited. */
  edited?: true;
  /** Set for this machine's possibly outdated copy of the manifest, which inForce() refreshes. */
  copy?: true;
  /** The absolute path of the user's file, or null if there is none. */
  source: string | null;
  /** The absolute path of the folder that relative paths in the manifest are resolved against. */
  baseDir: string;
}

export interface Manifest extends ManifestInput {
  spec: ClusterSpec;
}

/** Parses a manifest. Throws `manifest-invalid` with the errors and their positions. */
export function parseManifest(input: ManifestInput): Manifest {
  const loaded = loadManifest(input.text, {
    file: input.shown,
    baseDir: input.baseDir,
    // Assume the default version if none is given: settings differ little between versions.
    checkSetting: (name, value, major) => checkSetting(name, value, major ?? NEWEST_BY_DEFAULT),
  });
  if (loaded.ok) return { ...input, spec: loaded.spec };
  throw invalid(input, loaded.errors);
}

/**
 * Decodes the user's manifest file. Throws `manifest-unreadable` or `manifest-invalid` if it would
 * be misread.
 */
export function decodeInput(bytes: Buffer, place: Omit<ManifestInput, 'text'>): ManifestInput {
  const { text, errors } = decodeManifest(bytes, place.shown, homedir());
  const input = { ...place, text };
  if (errors.length > 0) throw invalid(input, errors);
  return input;
}

function invalid(input: ManifestInput, errors: readonly ManifestError[]): PgorbitError {
  return new PgorbitError(
    'manifest-invalid',
    `${input.shown} has ${countErrors(errors)}; nothing was changed\n\n${formatErrors(errors, input.text).trimEnd()}`,
    {
      hint: `correct it and run \`pgorbit up${input.source === null ? '' : ` ${shellWord(input.shown)}`}\` again`,
    },
  );
}

/**
 * If `manifest` is this machine's copy, returns the agents' version instead, because another
 * machine may have changed the manifest. Returns any other manifest unchanged. Pure.
 */
export const inForce = (manifest: Manifest, document: ClusterDocument | null): Manifest =>
  manifest.copy === true && document !== null
    ? { ...manifest, text: document.manifest, spec: document.spec }
    : manifest;

/**
 * A file that the user has not edited since it was applied asks for nothing new. It then counts as a
 * copy, so that it takes over the changes that were made elsewhere, and does not undo them.
 */
export async function unlessEdited(home: string, manifest: Manifest): Promise<Manifest> {
  const applied = await readApplied(home, manifest.spec.cluster);
  const isAsApplied =
    applied?.source === manifest.source && applied.sha256 === sha256(manifest.text);
  return isAsApplied && manifest.copy !== true
    ? { ...manifest, copy: true, edited: true }
    : manifest;
}

/** Whether `text` is the manifest in force. */
export function isInForce(text: string, { manifest }: ClusterDocument): boolean {
  const plain = (one: string): string => one.replace(/^\uFEFF/, '').replace(/\r\n?/g, '\n');
  return plain(text) === plain(manifest);
}

/** Shortens a path for messages: relative if it is below the current folder. */
export function shownPath(path: string, cwd: string): string {
  const near = relative(cwd, path);
  return near === '' || near.startsWith('..') || isAbsolute(near) ? path : near;
}

/**
 * Writes `text` to the manifest file that was applied last, unless the user has edited that file
 * since. Returns null if there is no such file. If the file can't be written, `updated` is false.
 */
export async function updateSource(
  applied: AppliedFile,
  text: string,
): Promise<{ path: string; updated: boolean } | null> {
  if (applied.source === null) return null;
  const path = applied.source;
  try {
    // Replace the file that a link points to, and keep its owner and mode.
    return await withHeldName(await realpath(path), async (real) => {
      const [bytes, { uid, gid, mode }] = await withFile(real, 'r', (handle) =>
        Promise.all([handle.readFile(), handle.stat()]),
      );
      const present = decodeManifest(bytes, path, homedir());
      // The recorded hash may include a byte order mark.
      if (![present.text, `\uFEFF${present.text}`].map(sha256).includes(applied.sha256))
        return { path, updated: present.text === text };
      await writeDurably(real, present.encode(text.replace(/^\uFEFF/, '')), {
        mode: mode & 0o7777,
        exactMode: true,
        owner: process.getuid?.() === 0 ? { uid, gid } : null,
      });
      return { path, updated: true };
    });
  } catch (error) {
    if (errnoOf(error) === undefined && !(error instanceof PgorbitError)) throw error;
    return { path, updated: false };
  }
}
