/** The sentence with which the view begins: the worst news, and the command that helps. Pure. */
import { proxiesOf } from '../../../../contract/proxies.ts';
import { isUnheard } from '../../../../decide/cluster/health.ts';
import type { GroupStatus, StatusDocument } from '../../../../model/api.ts';
import { shellCommand } from '../../../api/shell.ts';
import { excessOf, shareOf, type Shards, type Spread } from '../../../api/shards.ts';
import type { Level } from '../../common/marks.tsx';
import { age, list, percent } from '../../format.ts';
import { t } from './texts.ts';
import { failedRouters } from '../../health/clients.ts';
import { reasonText } from '../../health/reasons.ts';

export interface Verdict {
  level: Level;
  head: string;
  text?: string;
  command?: string;
}

/** Fewer rows in a second say nothing about the spread of the work. */
const LEAST_LOAD = 200;

/** @param shards `failed` if they could not be read */
export function verdictOf(
  status: StatusDocument,
  gtm: GroupStatus,
  shards: Shards | 'failed' | null,
): Verdict {
  const groups = status.groups.filter(
    (one) => one === gtm || gtm.sharding?.datanodes.includes(one.name),
  );
  const down = groups.filter(({ state }) => state === 'down');
  if (down.length > 0) {
    const text = `${down.includes(gtm) ? t().gtmDownText : t().downText} ${reasonText(down[0]!)}`;
    return { level: 'bad', head: t().down(list(down.map(({ name }) => name)), down.length), text };
  }
  const unheard = proxiesOf(gtm).filter(({ host }) => isUnheard(status, host));
  const closed = failedRouters({ status }, gtm);
  if (closed.length > 0)
    return {
      level: closed.length === proxiesOf(gtm).length ? 'bad' : 'warn',
      head: t().noCoordinator(list(closed.map(({ label }) => label))),
      text: closed[0]!.error?.message ?? reasonText(gtm),
    };
  if (unheard.length > 0)
    return {
      level: 'unknown',
      head: t().unheard(list(unheard.map(({ label }) => label))),
      text: reasonText(gtm),
    };
  if (shards === null) return { level: 'work', head: t().asking };
  if (shards === 'failed') return { level: 'unknown', head: t().unknown };
  const silent = [{ name: gtm.name, error: shards.gtmError }, ...shards.datanodes].filter(
    ({ error }) => error !== null,
  );
  if (silent.length > 0)
    return {
      level: 'warn',
      head: t().silent(list(silent.map(({ name }) => name)), silent.length),
      text: silent[0]!.error!,
    };
  if (shards.inDoubt.count > 0)
    return { level: 'warn', head: t().doubt(shards.inDoubt.count), text: t().doubtText };
  const [move] = shards.moves;
  if (move !== undefined)
    return move.table === null
      ? { level: 'work', head: t().movingShards, text: t().movingShardsText(age(move.forMs)) }
      : {
          level: 'work',
          head: t().moving(list(shards.moves.slice(0, 3).map(({ table }) => table!))),
          text: t().movingText(age(move.forMs)),
        };
  if (status.change?.phase === 'drain')
    return { level: 'work', head: t().draining, text: status.change.step };
  const degraded = groups.find(({ state }) => state === 'degraded');
  if (degraded !== undefined)
    return { level: 'warn', head: t().degraded(degraded.name), text: reasonText(degraded) };
  return balanceOf(status.cluster, gtm.name, shards);
}

function balanceOf(cluster: string, gtm: string, shards: Shards): Verdict {
  const { datanodes, skewed, counts, database } = shards;
  const where = { cluster, gtm, shards };
  if (skewed?.skew && skewed.unused.length === 0) {
    const { name, share, fair } = skewed.skew;
    const head = t().skewed(name, percent(share), skewed.name);
    const text =
      shards.engine === 'citus'
        ? t().rebalanceText(percent(fair))
        : skewed.column === null
          ? t().roundRobinText(percent(fair))
          : t().skewedText(percent(fair), skewed.column);
    return { level: 'warn', head, text, command: cureFor(where, skewed) };
  }
  if (counts.narrow > 0)
    return {
      level: 'warn',
      head: t().narrow(counts.narrow),
      text: t().narrowText,
      command: cureFor(where, null),
    };
  const busy = excessOf(
    datanodes.map(({ name, load }) => ({ name, value: load })),
    LEAST_LOAD,
  );
  if (busy !== null) {
    const rows = shareOf(
      datanodes.find(({ name }) => name === busy.name)!.rows,
      datanodes.map((one) => one.rows),
    );
    return {
      level: 'warn',
      head: t().busy(busy.name, percent(busy.share), percent(rows)),
      text: t().busyText,
    };
  }
  return {
    level: 'ok',
    head: counts.all === 0 ? t().noTables(database) : t().even(datanodes.length),
    text: t().evenText,
  };
}

interface Where {
  cluster: string;
  gtm: string;
  shards: Pick<Shards, 'engine' | 'database'>;
}

function optionsOf({ cluster, gtm, shards }: Where): string[] {
  return ['--cluster', cluster, '--group', gtm, '--db', shards.database];
}

export const sqlCommand = (where: Where, statement: string): string =>
  shellCommand(['pgorbit', 'sql', ...optionsOf(where), '-c', statement]);

/** The command that evens a table out, or that extends all tables to all datanodes. */
export function cureFor(where: Where, table: Spread | null): string {
  if (table !== null && table.unused.length === 0 && where.shards.engine !== 'citus')
    return sqlCommand(where, `alter table ${table.name} distribute by hash (OTHER_COLUMN)`);
  return shellCommand(['pgorbit', 'rebalance', table !== null && table.name, ...optionsOf(where)]);
}
