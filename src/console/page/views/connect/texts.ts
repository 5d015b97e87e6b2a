import { texts } from '../../texts.ts';

export const t = texts({
  en: {
    title: 'Connect',
    head: 'Connect an application',
    about:
      'Give each application a role of its own. The console never shows the password of a superuser.',
    first: 'The manifest declares no role yet. This creates a database, and a role that owns it:',
    role: 'Role',
    database: 'Database',
    endpoint: 'Endpoint',
    endpoints: {
      rw: 'rw: reads and writes',
      ro: 'ro: only reads',
      split: 'split: writes, and reads from replicas',
      pgbouncer: 'pgbouncer: reads and writes through PgBouncer',
    },
    addresses: 'Addresses',
    example: 'Example',
    driver: 'Driver',
    oneHost:
      'node-postgres takes only one address. Add `router: true` to the group in the manifest.',
    oneRouter:
      'This is the router of one machine. To survive the loss of that machine, use a load balancer, or add `--all-hosts` to the command below.',
    show: 'Show the password',
    hide: 'Hide the password',
    recorded: 'Showing it leaves an event.',
    viewer: 'Only operators can see the password.',
    certificate: 'Certificate',
    verifies:
      'The example verifies the server with `ca.crt`. Save that file in the folder in which the application runs. It is not secret.',
    download: 'Download ca.crt',
    commandLine: 'On the command line',
  },
  zh: {
    title: '连接',
    head: '连接应用',
    about: '请为每个应用使用单独的角色。控制台从不显示超级用户的密码。',
    first: '清单里还没有声明角色。下面的命令会创建一个数据库，以及拥有它的角色：',
    role: '角色',
    database: '数据库',
    endpoint: '端点',
    endpoints: {
      rw: 'rw：读写',
      ro: 'ro：只读',
      split: 'split：读写分离',
      pgbouncer: 'pgbouncer：经 PgBouncer 读写',
    },
    addresses: '地址',
    example: '示例',
    driver: '驱动',
    oneHost: 'node-postgres 只接受一个地址。请在清单里给这个组加上 `router: true`。',
    oneRouter:
      '这只是一台机器上的路由器。要在这台机器失联后仍能连接，请使用负载均衡器，或给下面的命令加上 `--all-hosts`。',
    show: '显示密码',
    hide: '隐藏密码',
    recorded: '每次查看都会记录事件。',
    viewer: '只有 operator 可以查看密码。',
    certificate: '证书',
    verifies: '示例用 `ca.crt` 校验服务器。请把它保存到应用的工作目录。该文件无需保密。',
    download: '下载 ca.crt',
    commandLine: '在命令行中',
  },
});
