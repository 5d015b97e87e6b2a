/** The view that shows how an application connects. */
import type { JSX } from 'preact';
import { useState } from 'preact/hooks';
import { hostList, type Connection } from '../../../../model/connection.ts';
import type { ErrorReport } from '../../../../system/errors.ts';
import { CA_FILE, type RolePassword, type Ways } from '../../../api/connect.ts';
import { shellCommand } from '../../../api/shell.ts';
import {
  Button,
  Choice,
  type ChoiceProps,
  Command,
  Empty,
  Facts,
  Failure,
  Note,
  Section,
  Sentence,
  Warning,
} from '../../common/parts.tsx';
import { useFetched } from '../../common/use-fetched.ts';
import { post } from '../../connection.ts';
import { mayOperate, reportOf } from '../actions/standing.ts';
import type { View, ViewProps } from '../view.ts';
import { type Driver, EXAMPLES } from './examples.ts';
import { t } from './texts.ts';
import './connect.css';

const EVERY_MS = 5_000;
const DRIVERS = Object.keys(EXAMPLES) as Driver[];

const asOptions = <T extends string>(names: readonly T[]): [T, string][] =>
  names.map((name) => [name, name]);

function Field({ label, options, value, onChoose }: ChoiceProps<string>): JSX.Element {
  return (
    <label>
      <span class="small quiet">{label}</span>
      <select value={value} onChange={(event) => onChoose(event.currentTarget.value)}>
        {options.map(([option, text]) => (
          <option key={option} value={option}>
            {text}
          </option>
        ))}
      </select>
    </label>
  );
}

interface ExampleProps {
  group: string;
  to: Omit<Connection, 'password'>;
  driver: Driver;
}

/** It holds a password, so it needs the role as its key. */
function Example({ group, to, driver }: ExampleProps): JSX.Element {
  const [{ password, error }, setShown] = useState<{ password?: string; error?: ErrorReport }>({});
  const toggle = (): void => {
    if (password !== undefined) return setShown({});
    post<RolePassword>('/api/connect/password', { group, user: to.user }).then(
      setShown,
      (failure: unknown) => setShown({ error: reportOf(failure) }),
    );
  };
  const text = EXAMPLES[driver]({ ...to, password: password ?? 'PASSWORD' });
  if (text === null) return <Warning message={t().oneHost} />;
  return (
    <>
      <Command text={text} />
      {error && <Failure error={error} />}
      <div class="row">
        {mayOperate() && <Button onClick={toggle} text={password ? t().hide : t().show} />}
        <span class="small quiet">{mayOperate() ? t().recorded : t().viewer}</span>
      </div>
    </>
  );
}

function Chooser({
  ways,
  live: { status },
}: { ways: Ways } & Pick<ViewProps, 'live'>): JSX.Element {
  const { group, roles, endpoints, ca } = ways;
  const [chosen, setChosen] = useState({ role: '', database: '', endpoint: '' });
  const [driver, setDriver] = useState<Driver>('URI');
  const command = (...words: string[]): string =>
    shellCommand(['pgorbit', ...words, '--cluster', status.cluster]);
  const inGroup = status.groups.length > 1 ? ['--group', group] : [];
  const role = roles.find(({ name }) => name === chosen.role) ?? roles[0];
  if (role === undefined)
    return <Empty text={t().first} command={command('add', 'database', 'shop', ...inGroup)} />;
  const databases = role.databases.length > 0 ? role.databases : ['postgres'];
  const database = databases.find((name) => name === chosen.database) ?? databases[0]!;
  const endpoint = endpoints.find(({ name }) => name === chosen.endpoint) ?? endpoints[0]!;
  const verifies = 'sslrootcert' in endpoint.parameters;
  const { routers = [] } = status.groups.find(({ name }) => name === group) ?? {};
  const hasOthers = new Set(routers.map(({ address }) => address)).size > 1;
  const options = [
    ...(endpoint.name === 'rw' ? [] : ['--endpoint', endpoint.name]),
    ...(verifies ? ['--ca', CA_FILE] : []),
    ...(driver === '.env' ? ['--format', 'env'] : driver === 'Java' ? ['--format', 'jdbc'] : []),
    ...inGroup,
  ];
  const field = (key: keyof typeof chosen, value: string, all: [string, string][]): JSX.Element => (
    <Field
      label={t()[key]}
      options={all}
      value={value}
      onChoose={(one) => setChosen({ ...chosen, [key]: one })}
    />
  );
  return (
    <>
      <div class="row connect-fields">
        {field('role', role.name, asOptions(roles.map(({ name }) => name)))}
        {field('database', database, asOptions(databases))}
        {field(
          'endpoint',
          endpoint.name,
          endpoints.map(({ name }) => [name, t().endpoints[name]]),
        )}
      </div>
      <Section title={t().example}>
        <div class="connect-part">
          <Choice
            label={t().driver}
            options={asOptions(DRIVERS)}
            value={driver}
            onChoose={setDriver}
          />
          <Example
            key={`${group}/${role.name}`}
            group={group}
            to={{ ...endpoint, user: role.name, database }}
            driver={driver}
          />
          {hasOthers && <Note text={t().oneRouter} />}
        </div>
      </Section>
      {verifies && (
        <Section title={t().certificate}>
          <div class="connect-part">
            <Note text={t().verifies} />
            <div class="row">
              <a
                class="button"
                download={CA_FILE}
                href={`data:application/octet-stream,${encodeURIComponent(ca)}`}
              >
                {t().download}
              </a>
            </div>
          </div>
        </Section>
      )}
      <Section title={t().commandLine}>
        <div class="connect-part">
          {verifies && <Command text={`${command('ca')} >${CA_FILE}`} />}
          <Command text={command('uri', '--user', role.name, '--db', database, ...options)} />
        </div>
      </Section>
    </>
  );
}

function Addresses({ endpoints }: Pick<Ways, 'endpoints'>): JSX.Element {
  // A coordinator has one port for all of them.
  const all = endpoints.map(hostList);
  const distinct = endpoints.filter((_, i) => all.indexOf(all[i]!) === i);
  return (
    <Section class="connect-addresses" title={t().addresses}>
      <Facts
        rows={distinct.map((one) => [t().endpoints[one.name], <code>{hostList(one)}</code>])}
      />
    </Section>
  );
}

function Page({ live, group }: ViewProps): JSX.Element {
  const { data, error } = useFetched<Ways>('/api/connect', { group: group.name }, EVERY_MS);
  return (
    <>
      <Sentence head={t().head} text={t().about} />
      <div class="connect">
        {error && <Failure error={error} />}
        {data && <Chooser ways={data} live={live} />}
        {data && <Addresses endpoints={data.endpoints} />}
      </div>
    </>
  );
}

export const connect: View = { title: () => t().title, Page };
