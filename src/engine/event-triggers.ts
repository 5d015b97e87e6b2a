/**
 * Keeps the users' event triggers from firing for pgorbit's DDL. From PostgreSQL 17 on, its sessions
 * turn them off. Before that, session_replication_role would not stop those that are enabled ALWAYS,
 * so they are disabled within the transaction, where no other session sees it. The catalog is
 * changed directly, because a database may lack PL/pgSQL.
 */
import { SHORT_LOCK_WAITS } from './lock-waits.ts';

export const PAUSE_TRIGGERS = `with paused as (
  update pg_catalog.pg_event_trigger t set evtenabled = 'D' from pg_catalog.pg_event_trigger old
  where old.oid = t.oid and t.evtenabled <> 'D' and not starts_with(t.evtname, 'pgxc_')
    and current_setting('event_triggers', true) is distinct from 'off'
  returning t.oid, old.evtenabled)
select set_config('pgorbit.paused', coalesce(json_object_agg(oid, evtenabled), '{}')::text, true) from paused`;

export const RESUME_TRIGGERS = `update pg_catalog.pg_event_trigger set evtenabled = value::"char"
from json_each_text(current_setting('pgorbit.paused')::json) where oid = key::oid`;

/** For a superuser's own session. Several statements in one simple query are one transaction. */
export const withoutTriggers = (statements: string): string =>
  `${PAUSE_TRIGGERS};\n${statements}\n;${RESUME_TRIGGERS}`;

/** For DDL that an agent runs while clients work, and repeats if it fails. It locks what it replaces. */
export const inBackground = (statements: string): string =>
  `${SHORT_LOCK_WAITS};\n${withoutTriggers(statements)}`;
