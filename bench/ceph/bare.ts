/** Plain PostgreSQL on an image of Ceph, attached by the same programs, without pgorbit. */
import { mkdir } from 'node:fs/promises';
import { join } from 'node:path';
import { freePort } from '../../src/wal/testing/postgres.ts';
import type { TestCeph } from '../../test/ceph/ceph.ts';
import { cleanUpWith } from '../../test/support/cleanup.ts';
import { mustRun } from '../../test/support/program.ts';
import { makeFolder } from '../../test/support/stale.ts';
import { tool } from '../lib/pgbench.ts';

const FUNCTIONS = `set -e; cd "$DIR"
pg() { program=$1; shift; setpriv --reuid=postgres --regid=postgres --clear-groups "$BIN/$program" "$@"; }
start() { pg pg_ctl start -D "$DIR/$1" -o "-p $2 -k $DIR" -l "$DIR/$1.log" $3; }
attach() {
  mkdir "$1" "$1/fuse" "$1/mount"
  qemu-nbd --fork --socket="$DIR/$1/nbd" --pid-file="$DIR/$1/pid" --format=raw --cache=none "rbd:$IMAGE:conf=$CONF:id=pgorbit"
  nbdfuse --connections 1 --pidfile "$1/ready" "$1/fuse/disk" --unix "$1/nbd" >/dev/null 2>&1 &
  until [ -s "$1/ready" ]; do sleep 0.005; done
  losetup --find --show --direct-io=on "$1/fuse/disk" >"$1/device"
  [ -z "$2" ] || mkfs.xfs -q -K -s size=4096 "$(cat "$1/device")"
  mount -o noatime,nouuid "$(cat "$1/device")" "$1/mount"
}
detach() {
  umount --lazy "$1/mount" || :; losetup --detach "$(cat "$1/device")" || :
  kill -KILL "$(cat "$1/pid")" "$(cat "$1/ready")" || :; umount --lazy "$1/fuse" || :; rm "$1/device"
}
`;

export class BareServer {
  readonly uri: string;
  readonly remove: () => Promise<void>;
  readonly #port: number;
  readonly #env: Record<string, string | undefined>;
  /** The number of the present attachment, which is also the name of its folder. */
  #turn = 1;

  private constructor({ pool }: TestCeph, dir: string, port: number) {
    this.#port = port;
    this.uri = `postgresql://postgres:trusted@127.0.0.1:${port}/postgres`;
    const [IMAGE, BIN] = [`${pool.pool}/bare`, tool('')];
    this.#env = { PATH: process.env['PATH'], DIR: dir, CONF: pool.conf, IMAGE, BIN };
    this.remove = cleanUpWith(() =>
      this.#run(`
        for data in replica? */mount/data; do pg pg_ctl stop -m immediate -D "$DIR/$data" || :; done
        for replica in replica?; do umount --lazy "$replica" || :; done
        for device in */device; do [ ! -e "$device" ] || detach "$(dirname "$device")"; done
        rm -rf --one-file-system "$DIR"`),
    );
  }

  static async create(
    ceph: TestCeph,
    size: string,
    settings: Record<string, string>,
  ): Promise<BareServer> {
    const dir = join(await makeFolder(), 'bare');
    await mkdir(dir);
    const server = new BareServer(ceph, dir, await freePort());
    const lines = Object.entries(settings).map(([name, value]) => `${name} = '${value}'`);
    await server.#run(`
      rbd -c "$CONF" create "$IMAGE" --size ${size} --image-feature exclusive-lock
      attach 1 format; chown postgres . 1/mount
      pg initdb --data-checksums --auth trust -D "$DIR/1/mount/data"
      echo "${lines.join('\n')}" >>1/mount/data/postgresql.conf
      start 1/mount/data ${server.#port}`);
    return server;
  }

  /** Adds an ordinary standby in memory, with the lowest priority. */
  async addReplica(number: number): Promise<void> {
    await this.#run(`
      mount --mkdir -t tmpfs -o mode=700 tmpfs replica${number}; chown postgres replica${number}
      pg pg_basebackup -h 127.0.0.1 -p ${this.#port} -c fast -R -D "$DIR/replica${number}"
      chrt --idle --pid 0 $$
      start replica${number} ${await freePort()}`);
  }

  async kill(): Promise<void> {
    await this.#run(`pg pg_ctl stop -m immediate -D "$DIR/${this.#turn}/mount/data"`);
  }

  /** Fences the former client, attaches the image anew, recovers as a standby, promotes, and commits. */
  async failOver(): Promise<void> {
    const data = `${(this.#turn += 1)}/mount/data`;
    await this.#run(`
      address=$(rbd -c "$CONF" --id pgorbit lock ls "$IMAGE" | awk 'END { print $NF }')
      ceph -c "$CONF" --id pgorbit osd blocklist add "$address" 315360000
      attach ${this.#turn}
      rm -f ${data}/postmaster.pid; touch ${data}/standby.signal
      start ${data} ${this.#port}; pg pg_ctl promote -D "$DIR/${data}"
      pg psql '${this.uri}' -c 'select txid_current()'`);
  }

  detachFormer(): Promise<void> {
    return this.#run(`detach ${this.#turn - 1}`);
  }

  async #run(script: string): Promise<void> {
    await mustRun('sh', ['-c', FUNCTIONS + script], { env: this.#env });
  }
}
