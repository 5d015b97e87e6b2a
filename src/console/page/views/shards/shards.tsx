/** Shards: the nodes of a sharded cluster, and how one database is spread over them. */
import type { JSX } from 'preact';
import { useRef, useState } from 'preact/hooks';
import type { Shards } from '../../../api/shards.ts';
import { Aged } from '../../common/aged.tsx';
import { Failure, Section, Sentence } from '../../common/parts.tsx';
import { useFetched } from '../../common/use-fetched.ts';
import { useSettled } from '../../common/use-settled.ts';
import { go, link } from '../../route.ts';
import { isOld, now } from '../../state.ts';
import type { View, ViewProps } from '../view.ts';
import { Nodes } from './nodes.tsx';
import './shards.css';
import { Doubts, Tables } from './tables.tsx';
import { t } from './texts.ts';
import { verdictOf } from './verdict.ts';

const EVERY_MS = 5_000;
/** A server's figures can be 5 s old when they arrive, and stay for another 5 s. */
const OLD_MS = 12_000;

export const shards: View = {
  title: () => t().title,
  listed: ({ status }) => status.groups.some(({ sharding }) => sharding !== undefined),
  Page({ live, group, args }) {
    const gtms = live.status.groups.filter(({ sharding }) => sharding !== undefined);
    const gtm =
      gtms.find(({ name, sharding }) => [name, ...sharding!.datanodes].includes(group.name)) ??
      gtms[0];
    if (gtm === undefined) return <Sentence head={t().notSharded} />;
    return <Sharded key={gtm.name} live={live} group={gtm} args={args} />;
  },
};

function Sharded({ live: { status }, group: gtm, args: [database] }: ViewProps): JSX.Element {
  const [search, setSearch] = useState('');
  const query = { group: gtm.name, database, search: useSettled(search, 200) };
  const answer = useFetched<Shards>('/api/shards', query, EVERY_MS);
  // The figures stay while another search is answered, and the databases while another one is read.
  const last = useRef(answer);
  if (answer.data !== null) last.current = answer;
  const { data: value, at } = last.current;
  const { error } = answer;
  const shown = value?.database === (database ?? value?.database) ? value : null;
  const ageMs = (shown?.ageMs ?? 0) + now.value - (at ?? now.value);
  const isStale = shown !== null && ageMs > OLD_MS;
  const verdict = verdictOf(status, gtm, error ? 'failed' : isStale ? null : shown);
  const chosen = database ?? value?.database;
  return (
    <div class="shards">
      <Sentence {...verdict} />
      {error && <Failure error={error} />}
      <div class={isStale || isOld.value ? 'old' : ''}>
        <Section
          title={t().who}
          note={<Aged ageMs={isStale ? ageMs : 0}>{t().estimates}</Aged>}
          end={
            chosen !== undefined && (
              <label class="row quiet">
                {t().database}
                <select
                  value={chosen}
                  onChange={({ currentTarget }) => go(link('shards', currentTarget.value))}
                >
                  {[...new Set([...(value?.databases ?? ['postgres']), chosen])].map((name) => (
                    <option key={name} value={name}>
                      {name}
                    </option>
                  ))}
                </select>
              </label>
            )
          }
        >
          <Nodes status={status} gtm={gtm} shards={shown} />
        </Section>
        {shown !== null && shown.inDoubt.count > 0 && <Doubts oldest={shown.inDoubt.oldest} />}
        {shown?.gtmError === null && (
          <Tables
            cluster={status.cluster}
            gtm={gtm.name}
            shards={shown}
            search={search}
            onSearch={setSearch}
          />
        )}
      </div>
    </div>
  );
}
