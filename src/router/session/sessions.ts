/** Starts the sessions of one endpoint of a router, with what they need of the group's servers. */
import { commandComplete } from '../../wire/backend.ts';
import type { OwnProcess } from '../../wire/cancel.ts';
import type { ScramKeys } from '../../wire/scram.ts';
import { ClientError } from '../../wire/server.ts';
import type { Accepted, Sessions } from '../listener.ts';
import type { ClientLogin } from '../login/login.ts';
import type { DedicatedConnection, Servers } from '../servers/servers.ts';
import { ReadOnlyStatements } from '../sql/read-only.ts';
import { LOGIN_TRIGGERS } from '../sql/traits.ts';
import type { Backends, Consistency, Endpoint } from './backends.ts';
import { NO_STATE, removeTraces } from './session-state.ts';
import { Session } from './session.ts';
import { readStamps } from './stamps.ts';

export interface RouterSessionsOptions {
  servers: Servers;
  endpoint: Endpoint;
  consistency: Consistency;
  /** As in the router's configuration. */
  isSplitGlobal?: boolean | undefined;
  /** Signals a session of any worker. */
  cancelOwn(own: OwnProcess): Promise<boolean>;
  /** Executes ALTER SYSTEM DMA on behalf of an authenticated user. */
  carryOut?: ((statement: string, user: string, keys: ScramKeys) => Promise<void>) | undefined;
}

const KEPT_LOGINS = 1_000;
const ANY_STATE = { state: NO_STATE, after: null, member: null };

export class RouterSessions implements Sessions {
  readonly #options: RouterSessionsOptions;
  /** Caches which statements are read-only, for each Login.key. */
  readonly #readOnly = new Map<string, ReadOnlyStatements>();

  constructor(options: RouterSessionsOptions) {
    this.#options = options;
  }

  async open(login: ClientLogin): Promise<Accepted> {
    const { endpoint, servers } = this.#options;
    login.hidesReplicas = endpoint === 'split';
    const backends = this.#backendsFor(login);
    const hasPrimary = servers.namesPrimary && servers.expectsPrimary;
    const usesPrimary = endpoint === 'write' || (endpoint === 'split' && hasPrimary);
    // The trigger has to run for this client, which keeps what it leaves wherever it moves.
    const hasTrigger = (login.hasLoginTrigger = login.facts.hasLoginTrigger && !login.isCheck);
    const need = usesPrimary ? 'write' : 'read';
    const backend = await backends.acquire({ ...ANY_STATE, need, needsNewProcess: hasTrigger });
    // After a failure, the session looks the code up again.
    if (hasTrigger)
      await backend.code
        .lookUp([LOGIN_TRIGGERS], (sql) => backend.runPlainly(sql), {
          asOf: performance.now(),
          readStamps: (names) => readStamps(backend, names),
        })
        .catch(() => undefined);
    else if (backend.traces !== null) await removeTraces(backend);
    return {
      parameters: backend.parameters,
      start: (client, meter, pid) => {
        if (endpoint !== 'read' && !client.socket.destroyed)
          client.socket.once('close', servers.attend(login));
        return new Session(client, backends, backend, meter, pid, hasTrigger);
      },
      abandon: () => backends.release(backend, true),
    };
  }

  replicate(login: ClientLogin): Promise<DedicatedConnection> {
    return this.#options.servers.connectToPrimary(login.plain);
  }

  #backendsFor(login: ClientLogin): Backends {
    const { servers, endpoint, consistency, carryOut, cancelOwn } = this.#options;
    const isGlobal = endpoint === 'split' && this.#options.isSplitGlobal === true;
    const { user, keys } = login;
    let readOnly = this.#readOnly.get(login.key);
    if (readOnly === undefined) {
      if (this.#readOnly.size >= KEPT_LOGINS) this.#readOnly.clear();
      readOnly = new ReadOnlyStatements();
      this.#readOnly.set(login.key, readOnly);
    }
    return {
      endpoint,
      get consistency() {
        // A standby site has no primary that could be asked, and acknowledges no commit.
        return isGlobal && !servers.isStandbySite ? 'global' : consistency;
      },
      isRelaxed: !isGlobal && consistency !== 'global',
      readOnly,
      acquire: (options) => servers.acquire(login, options),
      suits: (backend, options) => servers.suits(backend, login, options),
      rests: (...args) => servers.rests(...args),
      release: (backend, usable) => servers.release(backend, usable),
      isRunning: (backend) => servers.acceptsLogins(backend),
      confirm: (backend) => servers.confirm(backend),
      borrow: (where) => async (work) => {
        const backend = await (typeof where === 'string'
          ? servers.acquire(login, { ...ANY_STATE, need: where })
          : servers.acquireBeside(where, login));
        return work(backend).finally(() => servers.release(backend, true));
      },
      expectsPrimary: () => servers.expectsPrimary,
      hasReplicas: () => servers.hasReplicas,
      position: () => servers.position(),
      isUserDefined: (name) => !servers.builtIn.has(name),
      requirePassword: () => login.requirePassword(),
      prepareSignal: async (pid, signal, hasOtherRole) => {
        const rights = hasOtherRole ? null : await login.reach();
        // A user may always cancel its own statements.
        const own = { pid, user, ...rights };
        if (rights === null && signal === 'terminate') return null;
        if (!(await cancelOwn({ ...own, signal: 'none' }))) return null;
        return () => void cancelOwn({ ...own, signal }).catch(() => undefined);
      },
      carryOut: async (statement) => {
        if (carryOut === undefined)
          throw new ClientError('0A000', "this session can't change the cluster");
        await carryOut(statement, user, keys);
        return commandComplete('ALTER SYSTEM');
      },
    };
  }
}
