import { ROOT } from '../../support/built.ts';
import type { Sitting } from '../script.ts';

export const sitting: Sitting = {
  programs: ['ceph-mon', 'ceph-osd', 'rbd', 'qemu-nbd', 'nbdfuse'],
  scripts: [
    {
      page: 'docs/guide/ceph.md',
      given: `for i in 68 69 70; do ip address add 172.25.9.$i dev lo; done
        mount -t tmpfs -o mode=755 tmpfs /etc/ceph
        node ${ROOT}/test/ceph/main.ts --osds 1 >ceph.log 2>&1 &
        eventually "rbd --conf ceph/ceph.conf ls databases"
        export CEPH_CONF=$PWD/ceph/ceph.conf`,
      notes: [
        {
          at: 'npm run ceph',
          skip: 'It runs in a checkout. deployments.pg.test.ts starts this example.',
        },
        { at: 'cp examples/ceph.yaml', skip: 'It runs in a checkout, too.' },
        {
          at: 'generate-minimal-conf',
          after:
            'cp ceph.conf /etc/ceph; install -m 600 ceph.client.pgorbit.keyring /etc/ceph; unset CEPH_CONF',
        },
        {
          at: 'pool: databases',
          into: 'cat >pgorbit.yaml',
          after: "pgorbit up; healthy; query 'create table t as select 42'",
        },
        {
          at: 'up pgorbit.yaml --take-over',
          before: 'pgorbit down; rm -rf "$PGORBIT_HOME/shop"',
          after: "healthy; query 'table t' | grep 42; pgorbit destroy --yes",
        },
        { at: 'restore --manifest', skip: 'The tour of Ceph loses a pool, and restores it.' },
      ],
    },
  ],
};
