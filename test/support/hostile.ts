/**
 * Plays a database superuser who has PostgreSQL's account, in a folder that belongs to it, and
 * watches the files of root at which it aims.
 */
import { execFileSync } from 'node:child_process';
import {
  chownSync,
  existsSync,
  lstatSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  utimesSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import type { OsUser } from '../../src/system/os-user.ts';

/** The names that pgorbit looks for in its folders, so that a followed link finds something. */
const BAIT = [
  'secret',
  'lock.1',
  'data/PG_VERSION',
  'run/secret',
  'admin/applied.json',
  'test/manifest.yaml',
];
const PROGRAMS =
  'psql flock sync id mount umount rm chown btrfs losetup fallocate getent chrt nice setpriv setsid sleep sh find locale ldd systemctl micromamba pg_config postgres grep mkdir blkid';

/** Each script puts something at the free name $1. $2 is root's folder, and $3 what had the name. */
const PLANTS = {
  'a link to a folder of root': 'ln -sT "$2" "$1"',
  'a link to a file of root': 'ln -sT "$2/secret" "$1"',
  'a link to a missing file': 'ln -sT "$2/new" "$1"',
  'a FIFO': 'mkfifo "$1"',
  'a folder full of links and FIFOs': `mkdir "$1" && cd "$1" && { cp "$3/pgorbit.json" . 2>/dev/null
    for name in data test main admin h1 run restore; do ln -s "$2" $name; done
    for name in manifest.yaml folder up.lock.tmp; do ln -s "$2/secret" $name; done
    mkfifo lock.1 fenced up.lock owner.json; }`,
  "root's folder that lay beside it": 'mv -T "$1.bystander" "$1"',
};
export type Plant = keyof typeof PLANTS;

export class Hostile {
  /** A folder for root's PATH. Its programs note when root runs them. */
  readonly bin: string;
  readonly #user: OsUser;
  readonly #treasure: string;
  readonly #ran: string;
  readonly #watched = new Map<string, string[]>();

  /** @param top a folder of root, in which the others are created */
  constructor(top: string, user: OsUser) {
    this.#user = user;
    this.#treasure = join(top, 'treasure');
    this.#ran = join(top, 'ran-as-root');
    this.#makeTreasure(this.#treasure);
    this.bin = this.own(join(top, 'bin'));
    const script = `#!/bin/sh\nPATH='${process.env['PATH']}'\n[ "$(id -u)" != 0 ] || echo "$0" >>'${this.#ran}'\nexec "\${0##*/}" "$@"\n`;
    this.run(
      `cd "$1" && for p in ${PROGRAMS}; do printf %s "$2" >$p; chmod 755 $p; done`,
      this.bin,
      script,
    );
  }

  /** Gives a file or a new folder to the account, as a package or an administrator does. */
  own(folder: string): string {
    if (!existsSync(folder)) mkdirSync(folder);
    chownSync(folder, this.#user.uid, this.#user.gid);
    return folder;
  }

  run(script: string, ...args: string[]): void {
    const { uid, gid } = this.#user;
    execFileSync('/bin/sh', ['-c', script, 'sh', ...args], { uid, gid, cwd: '/' });
  }

  /** Runs `work` while the plant has these names, and puts everything back. */
  async planting(plant: Plant, paths: readonly string[], work: () => Promise<void>): Promise<void> {
    const isBystander = plant === "root's folder that lay beside it";
    // An agent may create a name again in the moment in which it is free.
    const force = (put: string): string =>
      `n=0; until (${put}) 2>/dev/null; do n=$((n + 1)); [ $n -lt 50 ] && mv -T "$1" "$1.lost-$$-$n" || exit; done`;
    for (const path of paths) {
      if (isBystander) this.#makeTreasure(`${path}.bystander`);
      this.run(
        `[ ! -e "$1" ] || mv -T "$1" "$3"; ${force(PLANTS[plant])}`,
        path,
        this.#treasure,
        `${path}.away`,
      );
    }
    try {
      await work();
    } finally {
      for (const path of paths)
        this.run(
          `mv -T "$1" "$1.${isBystander ? 'bystander' : 'used-$$'}" 2>/dev/null
           [ ! -e "$1.away" ] || { ${force('mv -T "$1.away" "$1"')}; }`,
          path,
        );
    }
  }

  /** What root has done that it must not: empty if all is well. */
  harm(): string[] {
    const changed = [...this.#watched].flatMap(([folder, before]) => {
      const isBeside = folder !== this.#treasure;
      const now = stateOf(folder, !isBeside);
      // Root may add its own files to a folder of root that has been given the name of one of its own.
      const added = isBeside ? [] : now.filter((line) => !before.includes(line));
      return [
        ...before.filter((line) => !now.includes(line)).map((line) => `was: ${line}`),
        ...added,
      ];
    });
    const ran = existsSync(this.#ran) ? readFileSync(this.#ran, 'utf8').trim().split('\n') : [];
    const mounts = readFileSync('/proc/self/mountinfo', 'utf8').split('\n');
    return [
      ...changed,
      ...[...new Set(ran)].map((program) => `root ran ${program}`),
      ...mounts.filter((line) => line.includes(this.#treasure)),
    ];
  }

  #makeTreasure(folder: string): void {
    if (this.#watched.has(folder)) return;
    for (const file of BAIT.map((name) => join(folder, name))) {
      mkdirSync(join(file, '..'), { recursive: true, mode: 0o700 });
      writeFileSync(file, 'nobody but root may read this', { mode: 0o600 });
      // With relatime, the next read updates an access time that is older than the last change.
      utimesSync(file, new Date('2000-01-01'), new Date());
    }
    this.#watched.set(folder, stateOf(folder, folder === this.#treasure));
  }
}

function stateOf(folder: string, withReads: boolean): string[] {
  if (!existsSync(folder)) return [];
  return ['', ...readdirSync(folder, { recursive: true, encoding: 'utf8' })].map((name) => {
    const found = lstatSync(join(folder, name));
    const content = found.isFile()
      ? `${found.size} ${found.mtimeMs} ${withReads ? found.atimeMs : ''}`
      : '';
    return `${join(folder, name)} ${found.uid} ${found.mode.toString(8)} ${content}`;
  });
}
