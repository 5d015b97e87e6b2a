import { describe, expect, it } from 'vitest';
import { libpqEnvironment } from '../../cli/libpq.ts';
import { asUri } from '../../model/connection.ts';
import { answering, endpointUri, memberConnection, withoutPassword, type Place } from './uri.ts';

const memberUri = (...given: Parameters<typeof memberConnection>): string =>
  asUri(memberConnection(...given));

const account = { user: 'postgres', password: 'p@:/ß' };
const options = { account, database: 'my db' };
const place = (name: string, role: string, port: number, address = '127.0.0.1'): Place => ({
  name,
  role,
  address,
  port,
});
const members = [
  place('n1', 'replica', 5433),
  place('n2', 'primary', 5434),
  place('n3', 'replica', 5435),
  place('n4', 'replica', 0),
];
const login = 'postgresql://postgres:p%40%3A%2F%C3%9F@';

describe('uri', () => {
  it('names one member, with special characters percent-encoded', () => {
    expect(memberUri(place('n1', 'primary', 5433), options)).toBe(`${login}127.0.0.1:5433/my%20db`);
    expect(memberUri(place('n1', 'primary', 5433, '::1'), options)).toBe(
      `${login}[::1]:5433/my%20db`,
    );
  });

  it('lists every member that has a port, those with the wanted role first', () => {
    expect(endpointUri('rw', { members }, options)).toBe(
      `${login}127.0.0.1:5434,127.0.0.1:5433,127.0.0.1:5435/my%20db?target_session_attrs=read-write&connect_timeout=5`,
    );
    expect(endpointUri('ro', { members }, options)).toBe(
      `${login}127.0.0.1:5433,127.0.0.1:5435,127.0.0.1:5434/my%20db?target_session_attrs=prefer-standby&connect_timeout=5`,
    );
  });

  it('leaves members with `reads: false` out of the read-only URI, except as the last resort', () => {
    const without = (...names: string[]) => {
      const marked = members.map((one) => ({ ...one, reads: !names.includes(one.name) }));
      return endpointUri('ro', { members: marked }, options).match(/543\d/g);
    };
    expect(without('n1')).toEqual(['5435', '5434']);
    expect(without('n1', 'n2')).toEqual(['5435']);
    expect(without('n1', 'n2', 'n3')).toEqual(['5434']);
  });

  it('adds load_balance_hosts only on request, because libpq before 16 refuses it', () => {
    expect(endpointUri('ro', { members }, options)).not.toContain('load_balance_hosts');
    expect(endpointUri('ro', { members }, { ...options, balance: true })).toContain(
      '&load_balance_hosts=random',
    );
  });

  it("verifies a server on a loopback address with the client's file", () => {
    const uri = memberUri(place('n1', 'primary', 5433), { ...options, ca: 'ca.crt' });
    expect(uri).toMatch(/\/my%20db\?sslmode=verify-full&sslrootcert=ca.crt$/);
  });

  it('makes clients verify the certificates of servers on other machines', () => {
    const libpqTls = { sslmode: 'verify-full', sslrootcert: '/h/ca.crt' };
    const far = place('n1', 'primary', 5433, '10.0.0.1');
    const checked = { ...options, account: { ...account, libpqTls } };
    expect(memberUri(far, checked)).toMatch(/\?sslmode=verify-full&sslrootcert=%2Fh%2Fca.crt$/);
    expect(libpqEnvironment([far], checked.account, {})).toMatchObject({
      PGSSLMODE: 'verify-full',
      PGSSLROOTCERT: '/h/ca.crt',
    });
    expect(memberUri(place('n1', 'primary', 5433), checked)).not.toContain('ssl');
  });

  it('needs no parameter for one host', () => {
    expect(endpointUri('ro', { members: [place('n1', 'primary', 5433)] }, options)).toBe(
      `${login}127.0.0.1:5433/my%20db`,
    );
  });

  it('refuses the endpoint split without a router, and a group without data', () => {
    expect(() => endpointUri('split', { members }, options)).toThrow('router');
    expect(() => endpointUri('rw', { members: [] }, options)).toThrow('no member with data');
  });

  it("names a router that answers, this machine's if it does, and on request all", () => {
    const ports = { rw: 6432, ro: 6433, split: 6434 };
    const error = { code: 'timed-out' as const, message: 'no answer' };
    const routers = [
      { host: 'h1', address: 'db1', ports, pid: null, error: null },
      { host: 'h2', address: 'db2', ports, pid: 2, error },
      { host: 'h3', address: 'db3', ports, pid: 3, error: null },
      { host: 'h4', address: 'db4', ports, pid: 4, error: null },
    ];
    const uri = (more: object) => endpointUri('rw', { members, routers }, { ...options, ...more });
    expect(uri({})).toBe(`${login}db3:6432/my%20db`);
    expect(uri({ here: ['h4'] })).toBe(`${login}db4:6432/my%20db`);
    expect(uri({ here: ['h2'] })).toBe(`${login}db3:6432/my%20db`);
    expect(uri({ here: ['h2'], database: 'pgorbit' })).toBe(`${login}db2:6432/pgorbit`);
    expect(uri({ here: ['h4'], allHosts: true })).toBe(
      `${login}db4:6432,db3:6432,db2:6432,db1:6432/my%20db?connect_timeout=5`,
    );
  });

  it('hides the password', () => {
    expect(withoutPassword(endpointUri('rw', { members }, options))).toMatch(
      /^postgresql:\/\/postgres@127/,
    );
  });

  it('omits loggers, and refuses a connection to a logger', () => {
    const logger = place('n5', 'logger', 5436);
    expect(endpointUri('ro', { members: [...members, logger] }, options)).not.toContain('5436');
    expect(libpqEnvironment([...members.slice(0, 2), logger], account, {})['PGPORT']).toBe(
      '5434,5433',
    );
    expect(() => answering(logger)).toThrow('n5 is a logger: it stores WAL and answers no SQL');
    expect(answering(members[0]!)).toBe(members[0]);
  });

  it('sets the equivalent libpq variables, and removes conflicting ones', () => {
    const env = libpqEnvironment(members.slice(0, 2), account, {
      PATH: '/bin',
      PGHOST: 'else',
      PGSERVICE: 'else',
      PGOPTIONS: '-c x=1',
    });
    expect(env).toEqual({
      PATH: '/bin',
      PGOPTIONS: '-c x=1',
      PGHOST: '127.0.0.1,127.0.0.1',
      PGPORT: '5434,5433',
      PGUSER: 'postgres',
      PGPASSWORD: 'p@:/ß',
      PGREQUIREAUTH: 'scram-sha-256',
      PGDATABASE: 'postgres',
      PGTARGETSESSIONATTRS: 'read-write',
      PGCONNECT_TIMEOUT: '5',
    });
  });
});
