/** Makes a transaction of pgorbit's own give way to those of clients. */
import { errnoOf } from '../system/errors.ts';

/**
 * For a superuser's transaction that can be repeated. Clients queue behind its wait for a lock, and
 * PostgreSQL cancels whoever finds a deadlock. This transaction finds one that it closes itself, and
 * gives up before a client looks for one. Autovacuum gives way after `deadlock_timeout`, too.
 */
export const SHORT_LOCK_WAITS =
  "set local lock_timeout = '500ms'; set local deadlock_timeout = '10ms'";

/** SQLSTATEs lock_not_available and deadlock_detected. */
export const LOCK_CONFLICT = /^(?:55P03|40P01)$/;

/** For the errors of SqlSession. */
export const isLockConflict = (error: unknown): boolean => LOCK_CONFLICT.test(errnoOf(error) ?? '');
