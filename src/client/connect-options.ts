/** The options of `connect`, and their validation. */
import { type CallboardError, invalidOption } from './errors.ts';
import { checkInterceptors, type InterceptorOptions } from './interceptors.ts';
import type { BackoffOptions } from './network/backoff.ts';
import type { BootstrapOptions } from './network/bootstrap.ts';
import type { LoginOptions } from './network/login.ts';
import { advice, checkOptions, rulesOf } from './option-check.ts';
import type { Clock, Random, TlsOptions, Transport } from './ports.ts';
import { type Logger, Reporter } from './reporter.ts';

/** What `onStatus` receives. `server` is the node's `host:port`. */
export type ClientStatus =
  | { readonly state: 'connected'; readonly server: string }
  | { readonly state: 'disconnected'; readonly server: string; readonly error: CallboardError }
  | { readonly state: 'closed' };

/** The options of {@link connect}. */
export interface ConnectOptions extends LoginOptions, BootstrapOptions, InterceptorOptions {
  /** Connects with TLS. A server can also select its transport: `tls://`, `ws://`, `wss://` or `quic://`. */
  readonly tls?: boolean | TlsOptions;
  /** Also connect to the other nodes of a cluster, for failover and to reach leaders directly; default true. */
  readonly discover?: boolean;
  /** A name shown in the node's logs and in group descriptions, up to 255 characters; default `callboard-client`. */
  readonly clientId?: string;
  /** Timeout for the initial connection in ms, shared among all servers; default 10,000. */
  readonly connectTimeoutMs?: number;
  /** The connection is considered dead if a request makes no progress for this long, in ms; default 30,000. */
  readonly requestTimeoutMs?: number;
  /** Delays between reconnection attempts and retries. */
  readonly backoff?: BackoffOptions;
  /** Cancels the initial connection attempt. */
  readonly signal?: AbortSignal;
  /** Replaces the network, for tests and simulations. */
  readonly transport?: Transport;
  /** Replaces the system clock and timers, for tests and simulations. */
  readonly clock?: Clock;
  /** Replaces the source of random numbers, for tests and simulations. */
  readonly random?: Random;
  /** Called when the client connects, loses its node, connects again, and closes. */
  readonly onStatus?: (status: ClientStatus) => void;
  /** Receives status changes, warnings about options, and the errors that no `onError` takes. */
  readonly logger?: Logger;
}

const OTHER_ADDRESSES = advice(
  'brokers broker bootstrapServers bootstrapBrokers host hostname hosts port url urls address connection',
  "use server: 'host:port' or servers: [...], with the native port (7625 by default)",
);
const ADVICE = {
  ssl: 'use tls',
  ...advice('sasl auth', 'use user and password, or token'),
  username: 'use user',
  pass: 'use password',
  ...advice('connectionTimeout timeout timeoutMs', 'use connectTimeoutMs or requestTimeoutMs'),
  ...advice('logLevel logCreator', 'use logger'),
  onError: 'use onStatus or logger, or give onError to a producer, consumer or queue',
  retry: 'use backoff',
};
const RULES = rulesOf<ConnectOptions>(
  {
    server: 1,
    servers: 1,
    user: 1,
    password: 1,
    token: 1,
    mechanism: 1,
    interceptors: 1,
    tls: 1,
    discover: 1,
    clientId: 1,
    connectTimeoutMs: 1,
    requestTimeoutMs: 1,
    backoff: 1,
    signal: 1,
    transport: 1,
    clock: 1,
    random: 1,
    onStatus: 1,
    logger: 1,
  },
  { advised: { ...OTHER_ADDRESSES, ...ADVICE } },
);
/** Without a server, an ignored address would send the program's messages to the default one. */
const RULES_WITHOUT_SERVER = { ...RULES, refused: OTHER_ADDRESSES, guarded: ['server', 'servers'] };
const BACKOFF_RULES = rulesOf<BackoffOptions>({ firstMs: 1, mostMs: 1 });

/** Returns the reporter that the options ask for. */
export function checkConnectOptions(options: ConnectOptions): Reporter {
  const { logger, onStatus, server, servers } = options;
  if (
    logger !== undefined &&
    !(['info', 'warn', 'error'] as const).every((level) => typeof logger?.[level] === 'function')
  )
    throw invalidOption('logger must have the methods info, warn and error, as console does');
  if (onStatus !== undefined && typeof onStatus !== 'function')
    throw invalidOption(`onStatus must be a function, not ${typeof onStatus}`);
  const reporter = new Reporter(logger, options.clock);
  checkOptions(reporter, 'connect()', options, (server ?? servers) === undefined ? RULES_WITHOUT_SERVER : RULES);
  checkOptions(reporter, 'the backoff of connect()', options.backoff, BACKOFF_RULES);
  checkInterceptors(reporter, options);
  return reporter;
}
