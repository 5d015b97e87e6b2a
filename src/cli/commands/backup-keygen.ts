import { resolve } from 'node:path';
import { createKey, fingerprintOf } from '../../backup/pack/key.ts';
import type { Command } from '../command.ts';

export function keygen(command: Command): void {
  command.argument('<file>', 'the file to create');
  command.example('pgorbit backup keygen /etc/pgorbit/backup.key');
  command.run(async (context, [named = '']) => {
    const key = await createKey(resolve(context.cwd, named));
    context.out.text(
      `Created ${key.file}. Copy it to every host of the cluster, and keep a copy elsewhere: nobody can restore the backups without it.\n`,
    );
    context.out.document({ file: key.file, fingerprint: fingerprintOf(key) });
  });
}
