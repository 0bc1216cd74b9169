/** Opens connections to PostgreSQL. It tries the hosts of a URL, and the attempts of its `sslmode`, as libpq does. */
import { isIP } from 'node:net';
import type { ConnectionOptions, SecureVersion } from 'node:tls';
import type { ClientBase, Pool, PoolClient, PoolConfig } from 'pg';
import { formatHostPort } from '../../../base/host-port.ts';
import { readPem } from '../connection-options.ts';
import { guardLogin } from './login.ts';
import { type Attempt, TLS_FILES, targetOf, type UrlParameters, verifiesServer } from './url.ts';

const NO_TLS = 'The server does not support SSL connections';
/** For each `target_session_attrs` other than `any`, the condition under which a server is passed over. */
const UNSUITABLE: Readonly<Record<string, string>> = {
  'read-write': "current_setting('transaction_read_only')::boolean",
  primary: 'pg_is_in_recovery()',
};

/** The host's other attempts would fail too. */
class UnsuitableServer extends Error {}

const versionOf = (text: string | undefined) => text?.replace(/^tlsv/i, 'TLSv') as SecureVersion | undefined;

async function readTlsOptions(parameters: UrlParameters, { host }: Attempt): Promise<ConnectionOptions> {
  const options: ConnectionOptions = {
    host,
    ...(isIP(host) === 0 && { servername: host }),
    rejectUnauthorized: verifiesServer(parameters),
    passphrase: parameters.sslpassword,
    minVersion: versionOf(parameters.ssl_min_protocol_version),
    maxVersion: versionOf(parameters.ssl_max_protocol_version),
  };
  for (const [option, name] of Object.entries(TLS_FILES)) {
    const path = parameters[name];
    const isWithheld = parameters.sslcertmode === 'disable' && (option === 'cert' || option === 'key');
    if (path === undefined || path === 'system' || isWithheld) continue;
    const text = await readPem(name, path);
    // Node reads only the first revocation list of a text.
    Object.assign(options, {
      [option]: option === 'crl' ? (text.match(/-----BEGIN .+?-----END .+?-----/gs) ?? text) : text,
    });
  }
  // Anyone can get a certificate from a public CA, so only a private one makes the name dispensable.
  if (parameters.sslmode !== 'verify-full' && options.ca !== undefined) options.checkServerIdentity = () => undefined;
  return options;
}

function configOf(parameters: UrlParameters, { address, port, usesTls }: Attempt, timeoutMs: number): PoolConfig {
  const { user, password, dbname, options, application_name, channel_binding = 'disable' } = parameters;
  const numberOf = (name: keyof UrlParameters): number | undefined =>
    Math.max(0, Number(parameters[name])) || undefined;
  const unsuitable = UNSUITABLE[parameters.target_session_attrs ?? ''];
  return {
    ...{ host: address, port, user, password, database: dbname, options, application_name, ssl: usesTls },
    fallback_application_name: parameters.fallback_application_name ?? 'callboard',
    sslnegotiation: usesTls && parameters.sslnegotiation === 'direct' ? 'direct' : 'postgres',
    enableChannelBinding: usesTls && channel_binding !== 'disable',
    keepAlive: parameters.keepalives !== '0',
    keepAliveInitialDelayMillis: 1_000 * (numberOf('keepalives_idle') ?? 0),
    connectionTimeoutMillis: Math.min(timeoutMs, 1_000 * (numberOf('connect_timeout') ?? timeoutMs)),
    statement_timeout: numberOf('statement_timeout'),
    lock_timeout: numberOf('lock_timeout'),
    idle_in_transaction_session_timeout: numberOf('idle_in_transaction_session_timeout'),
    // The server's own timeout comes first, unless the server is gone.
    query_timeout: numberOf('query_timeout') ?? timeoutMs + 1_000,
    async onConnect(client) {
      if (unsuitable && (await client.query(`SELECT WHERE ${unsuitable}`)).rowCount !== 0)
        throw new UnsuitableServer(
          `the server is read-only (target_session_attrs is ${parameters.target_session_attrs})`,
        );
    },
  };
}

interface Route extends Attempt {
  readonly pool: Pool;
}

export interface ConnectionLimits {
  readonly max: number;
  /** For a connection or a statement. */
  readonly timeoutMs: number;
  /** Called when an open connection fails. */
  onLost(error: Error): void;
}

/** A pool. It connects on demand, and closes a connection that has been idle for 10 s. */
export class Connections {
  readonly #parameters: UrlParameters;
  /** A pool for each host and each of its attempts. */
  readonly #routes: readonly Route[];
  readonly #lent = new Set<PoolClient>();
  #last: Route | undefined;

  /** `url` has passed `postgresUrl`. */
  static async open(url: string, { max, timeoutMs, onLost }: ConnectionLimits): Promise<Connections> {
    const { default: pg } = await import('pg');
    const target = targetOf(url);
    if (typeof target === 'string') throw new Error(`url: ${target}`);
    const { parameters, attempts } = target;
    class Client extends pg.Client {
      constructor(config?: PoolConfig) {
        super(config);
        guardLogin(this, parameters, Boolean(config?.ssl));
        // The pool does not listen while the connection is lent.
        this.once('connect', () => this.on('error', onLost));
      }
    }
    const routes = attempts.map((attempt) => ({
      ...attempt,
      pool: new pg.Pool({ ...configOf(parameters, attempt, timeoutMs), max, Client }).on('error', onLost),
    }));
    return new Connections(parameters, routes);
  }

  constructor(parameters: UrlParameters, routes: readonly Route[]) {
    this.#parameters = parameters;
    this.#routes = routes;
  }

  /** Lends a connection for as long as `use` takes. If `use` fails, its state is unknown, and it is closed. */
  async use<T>(use: (client: ClientBase) => Promise<T>): Promise<T> {
    const client = await this.#connect();
    this.#lent.add(client);
    let hasFailed = true;
    try {
      if (this.#routes[0]?.pool.ending) throw new Error('the connector has stopped');
      const result = await use(client);
      hasFailed = false;
      return result;
    } finally {
      if (this.#lent.delete(client)) client.release(hasFailed);
    }
  }

  /** Also closes the connections that are in use, whose statements then fail. */
  async close(): Promise<void> {
    const ended = this.#routes.map(({ pool }) => pool.ending || pool.end());
    for (const client of this.#lent) client.release(true);
    this.#lent.clear();
    await Promise.all(ended);
  }

  async #connect(): Promise<PoolClient> {
    const placeOf = ({ address, port }: Route): string => formatHostPort(address, port);
    const hasSeveralHosts = new Set(this.#routes.map(placeOf)).size > 1;
    const reasons = new Set<string>();
    const abandoned = new Set<string>();
    // The attempt that has succeeded comes first for as long as it has connections.
    for (const route of new Set([...(this.#last?.pool.totalCount ? [this.#last] : []), ...this.#routes])) {
      const { pool, usesTls } = route;
      const place = placeOf(route);
      if (abandoned.has(place)) continue;
      // The files are read for each new connection, because certificates are renewed.
      if (usesTls && pool.idleCount === 0) pool.options.ssl = await readTlsOptions(this.#parameters, route);
      try {
        const client = await pool.connect();
        this.#last = route;
        return client;
      } catch (error) {
        const { message, code, syscall = '' } = error as NodeJS.ErrnoException;
        const isUnreachable = error instanceof AggregateError || /^(connect|getaddrinfo)$/.test(syscall);
        if (isUnreachable || /timeout/.test(message) || error instanceof UnsuitableServer) {
          if (!hasSeveralHosts) throw error;
          abandoned.add(place);
        }
        if (message !== NO_TLS || this.#routes.every((one) => one.usesTls))
          reasons.add(hasSeveralHosts ? `${place}: ${message || code}` : message);
      }
    }
    const reason = [...reasons].join('; ');
    throw new Error(
      /SSL|TLS|certificate|encryption/i.test(reason) ? `${reason} (sslmode is ${this.#parameters.sslmode})` : reason,
    );
  }
}
