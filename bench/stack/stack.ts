/** What the benchmark needs of a whole stack: three servers, their management, and a way in. */

/** What each of three routers gets of PostgreSQL's default of 100 connections. */
export const POOL_SIZE = 27;
export const APPLICATION = 'shop';

export interface Stack {
  name: string;
  /** The URIs by which the application's role reaches the primary, by the name of the way. */
  uris: Record<string, string>;
  /** All of its processes, including PostgreSQL's. */
  pids(): Promise<number[]>;
}
