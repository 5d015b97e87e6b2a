/** Writes a base backup to a folder of this machine. */
import { join } from 'node:path';
import { chmod, mkdir, readdir } from '../../system/paths/fs.ts';
import { writeDurably } from '../../system/durable.ts';
import { errnoOf, PgorbitError } from '../../system/errors.ts';
import { syncTree } from '../../system/files.ts';
import { MANIFEST_FILE } from './manifest.ts';
import type { BackupTarget, Tree } from './target.ts';
import { FolderQueue, TreeWriter } from './writer.ts';

export class FolderTarget implements BackupTarget {
  readonly where: string;
  readonly #folders = new FolderQueue();

  constructor(dir: string) {
    this.where = dir;
  }

  async prepare(): Promise<void> {
    const dir = this.where;
    try {
      await mkdir(dir);
    } catch (error) {
      if (errnoOf(error) !== 'EEXIST') throw error;
      if ((await readdir(dir)).length > 0)
        throw new PgorbitError('not-ours', `${dir} is not empty`, {
          hint: 'choose an empty folder, or one that does not exist',
        });
    }
    await chmod(dir, 0o700);
  }

  open(onWritten: () => void, onFailure: (error: unknown) => void): Tree {
    return new TreeWriter(this.where, onWritten, onFailure, this.#folders);
  }

  sync(): Promise<void> {
    return syncTree(this.where);
  }

  seal(manifest: Buffer): Promise<void> {
    return writeDurably(join(this.where, MANIFEST_FILE), manifest);
  }
}
