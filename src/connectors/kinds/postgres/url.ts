/**
 * Reads a PostgreSQL URL and the `PG*` variables as libpq does. The `pg` package ignores most of libpq's parameters, and
 * takes every `sslmode` but `disable` for `verify-full`, so it never sees the URL.
 */
import { isIP } from 'node:net';
import { unescape as percentDecoded } from 'node:querystring';
import type { Parser } from '../../../settings/parsers.ts';
import { unknownParameter } from '../connection-options.ts';

/** For each `sslmode`, whether its attempts use TLS. `no-verify` is the `pg` package's own. */
const ATTEMPTS: ReadonlyMap<string, readonly boolean[]> = new Map([
  ['disable', [false]],
  ['allow', [false, true]],
  ['prefer', [true, false]],
  ['require', [true]],
  ['verify-ca', [true]],
  ['verify-full', [true]],
  ['no-verify', [true]],
]);
const MODES = 'disable, allow, prefer, require, verify-ca or verify-full';
/** The values of the `pg` package's `ssl` parameter that do not mean `verify-full`. */
const SSL_MODES: ReadonlyMap<string, string> = new Map([
  ['0', 'disable'],
  ['false', 'disable'],
  ['no-verify', 'no-verify'],
]);
export const TLS_FILES = { ca: 'sslrootcert', cert: 'sslcert', key: 'sslkey', crl: 'sslcrl' } as const;
const TLS_VERSIONS = ['ssl_min_protocol_version', 'ssl_max_protocol_version'] as const;
const URL_PARTS = /^postgres(?:ql)?:\/\/(?:([^:/?#]*)(?::([^/?#]*))?@)?([^/?#@]*)(?:\/([^?#]*))?(?:\?([^#]*))?$/;
const HOST_PORT = /^(?:\[([^\]]+)\]|([^:[\]\s]*))(?::(\d*))?$/;
const METHOD = '(password|md5|scram-sha-256|gss|sspi|oauth|none)';

type Accepted = readonly [pattern: RegExp, problem: string];

interface Parameter {
  /** Gives the value if the URL does not. */
  readonly variable?: string;
  /** The values that are honoured, and the error for the others. By default, all are. */
  readonly accepts?: Accepted;
}

const oneOf = (values: readonly string[], reason = ''): Accepted => [
  new RegExp(`^(${values.join('|')})$`),
  `must be ${values.join(' or ')}${reason && `, because ${reason}`}`,
];
const unsupported = (advice: string): Accepted => [/^$/, `is not supported; ${advice}`];
const WHOLE_NUMBER = [/^\d{1,9}$/, 'must be a whole number'] as const;
const TLS_VERSION = [/^(TLSv1(\.[123])?)?$/i, 'must be TLSv1, TLSv1.1, TLSv1.2 or TLSv1.3'] as const;

const PARAMETERS = {
  host: { variable: 'PGHOST' },
  hostaddr: { variable: 'PGHOSTADDR' },
  port: { variable: 'PGPORT' },
  dbname: { variable: 'PGDATABASE' },
  user: { variable: 'PGUSER' },
  password: { variable: 'PGPASSWORD' },
  options: { variable: 'PGOPTIONS' },
  application_name: { variable: 'PGAPPNAME' },
  fallback_application_name: {},
  connect_timeout: { variable: 'PGCONNECT_TIMEOUT', accepts: [/^-?\d{1,6}$/, 'must be a number of seconds'] },
  keepalives: { accepts: oneOf(['0', '1']) },
  keepalives_idle: { accepts: WHOLE_NUMBER },
  target_session_attrs: {
    variable: 'PGTARGETSESSIONATTRS',
    accepts: oneOf(['any', 'read-write', 'primary'], 'the connector writes'),
  },
  load_balance_hosts: { variable: 'PGLOADBALANCEHOSTS', accepts: oneOf(['disable'], 'hosts are tried in their order') },
  sslmode: {
    variable: 'PGSSLMODE',
    accepts: [new RegExp(`^(${[...ATTEMPTS.keys()].join('|')})$`), `must be ${MODES}`],
  },
  requiressl: { variable: 'PGREQUIRESSL', accepts: oneOf(['0', '1']) },
  sslrootcert: { variable: 'PGSSLROOTCERT' },
  sslcert: { variable: 'PGSSLCERT' },
  sslkey: { variable: 'PGSSLKEY' },
  sslpassword: { variable: 'PGSSLPASSWORD' },
  sslcertmode: { variable: 'PGSSLCERTMODE', accepts: oneOf(['disable', 'allow']) },
  sslcrl: { variable: 'PGSSLCRL' },
  sslcrldir: { variable: 'PGSSLCRLDIR', accepts: unsupported('join the lists in one file, and name it in sslcrl') },
  sslsni: { variable: 'PGSSLSNI', accepts: oneOf(['1'], "the host's name is always sent") },
  sslnegotiation: { variable: 'PGSSLNEGOTIATION', accepts: oneOf(['postgres', 'direct']) },
  ssl_min_protocol_version: { variable: 'PGSSLMINPROTOCOLVERSION', accepts: TLS_VERSION },
  ssl_max_protocol_version: { variable: 'PGSSLMAXPROTOCOLVERSION', accepts: TLS_VERSION },
  channel_binding: { variable: 'PGCHANNELBINDING', accepts: oneOf(['disable', 'prefer', 'require']) },
  require_auth: {
    variable: 'PGREQUIREAUTH',
    accepts: [
      new RegExp(`^(${METHOD}(,${METHOD})*|!${METHOD}(,!${METHOD})*)?$`),
      'must list methods such as scram-sha-256, md5, password or none, either all or none of them with a leading !',
    ],
  },
  gssencmode: { variable: 'PGGSSENCMODE', accepts: oneOf(['disable', 'prefer'], 'GSSAPI is not supported') },
  requirepeer: { variable: 'PGREQUIREPEER', accepts: unsupported("protect the socket's folder instead") },
  min_protocol_version: { variable: 'PGMINPROTOCOLVERSION', accepts: [/^3\.0$/, 'must be 3.0'] },
  service: { variable: 'PGSERVICE', accepts: unsupported("put the service's parameters in the URL") },
  passfile: { accepts: unsupported('set the variable PGPASSFILE') },
  // The parameters of the `pg` package.
  ssl: {},
  statement_timeout: { accepts: WHOLE_NUMBER },
  lock_timeout: { accepts: WHOLE_NUMBER },
  idle_in_transaction_session_timeout: { accepts: WHOLE_NUMBER },
  query_timeout: { accepts: WHOLE_NUMBER },
  // Prisma's.
  schema: { accepts: [/^public$/, 'is not supported; name the schema in the option table'] },
} satisfies Record<string, Parameter>;

/** These tune what the connector does not use or decides itself. The last row is from Supabase, Prisma and `pg`. */
const WITHOUT_EFFECT = [
  ...['keepalives_interval', 'keepalives_count', 'tcp_user_timeout', 'client_encoding', 'sslcompression'],
  ...['krbsrvname', 'gsslib', 'gssdelegation', 'max_protocol_version'],
  ...['supa', 'pgbouncer', 'connection_limit', 'pool_timeout', 'uselibpqcompat'],
];

type Name = keyof typeof PARAMETERS;
/** An empty value counts as absent. */
export type UrlParameters = Readonly<Partial<Record<Name, string>>>;
type Environment = Readonly<Record<string, string | undefined>>;

/** One way to connect. */
export interface Attempt {
  /** The name in the server's certificate. */
  readonly host: string;
  /** A name, an IP address, or the folder of a Unix socket. */
  readonly address: string;
  readonly port: number;
  readonly usesTls: boolean;
}

export interface Target {
  /** `sslmode` and `target_session_attrs` have their defaults. */
  readonly parameters: UrlParameters;
  /** Those of each host, in the order in which they are tried. */
  readonly attempts: readonly Attempt[];
}

/** Returns the query, and the parameters that the rest of the URL stands for. A URL from a file may end with a line break. */
function split(url: string): { query: URLSearchParams; parts: UrlParameters } | undefined {
  const match = URL_PARTS.exec(url.replace(/[\t\r\n]/g, '').trimEnd());
  if (match === null) return undefined;
  const [, user = '', password = '', authority = '', dbname = '', query = ''] = match;
  const hosts = authority.split(',').map((one) => HOST_PORT.exec(one));
  if (hosts.includes(null)) return undefined;
  const host = hosts.map((one) => one?.[1] ?? one?.[2]).join();
  const port = hosts.map((one) => one?.[3]).join();
  const parts = Object.entries({ user, password, dbname, host, port }).map(([name, text]) => [
    name,
    percentDecoded(text),
  ]);
  // For libpq, a plus is not a space. In `options` it is one, as for the `pg` package, because it separates arguments there.
  const pairs = query.split('&').map((pair) => (pair.startsWith('options=') ? pair : pair.replaceAll('+', '%2B')));
  return { query: new URLSearchParams(pairs.join('&')), parts: Object.fromEntries(parts) };
}

export const postgresUrl: Parser<string> = {
  allowed: `a URL such as postgres://user:password@host:5432/database, with special characters percent-encoded, and an optional sslmode of ${MODES}`,
  parse: (given) => {
    const query = typeof given === 'string' ? split(given)?.query : undefined;
    return query && ATTEMPTS.has(query.getAll('sslmode').at(-1) || 'prefer') ? (given as string) : undefined;
  },
};

/** Unlike in libpq, a URL that has a TLS option and no `sslmode` never connects without TLS. */
function modeOf(parameters: UrlParameters, query: URLSearchParams): string {
  const { ssl, sslmode, sslrootcert, sslnegotiation, requiressl } = parameters;
  if (ssl && !query.has('sslmode')) return SSL_MODES.get(ssl) ?? 'verify-full';
  if (sslmode) return sslmode;
  const namesFile = Object.values(TLS_FILES).some((name) => query.get(name));
  if (namesFile || sslrootcert === 'system' || sslnegotiation === 'direct') return 'verify-full';
  return requiressl === '1' || TLS_VERSIONS.some((name) => query.get(name)) ? 'require' : 'prefer';
}

export const verifiesServer = ({ sslmode = '', sslrootcert }: UrlParameters): boolean =>
  sslmode.startsWith('verify') || (sslrootcert !== undefined && sslmode !== 'no-verify');

/** Returns the problem if one parameter would make another ineffective. The variables may be meant for other URLs too. */
function conflictOf(parameters: UrlParameters, query: URLSearchParams): string | undefined {
  const { ssl, sslmode = '', sslrootcert, sslcert, sslkey, sslcrl, sslnegotiation, requiressl } = parameters;
  const demands = {
    ssl: ssl !== undefined && SSL_MODES.get(ssl) !== 'disable',
    requiressl: requiressl === '1',
    sslnegotiation: sslnegotiation === 'direct',
    sslrootcert: sslrootcert === 'system',
  };
  const [demand] = Object.entries(demands).find(([, isMade]) => isMade) ?? [];
  if (demand && ATTEMPTS.get(sslmode)?.includes(false)) return `${demand} demands TLS, but sslmode is ${sslmode}`;
  if (sslmode === 'disable') {
    const option = [...Object.values(TLS_FILES), ...TLS_VERSIONS].find((name) => query.get(name));
    const needy = parameters.channel_binding === 'require' ? 'channel_binding' : option;
    return needy && `${needy} needs TLS, but sslmode is disable`;
  }
  if (sslmode === 'no-verify' && query.get('sslrootcert')) return 'sslrootcert has no effect if sslmode is no-verify';
  if (sslcrl && !verifiesServer(parameters)) return 'sslcrl needs sslrootcert, or an sslmode that verifies the server';
  return !sslcert === !sslkey ? undefined : 'sslcert and sslkey must be given together';
}

function hostsOf({ host = '', hostaddr, port = '', sslmode = '' }: UrlParameters): Attempt[][] | string {
  const [names, addresses, ports] = [host.split(','), hostaddr?.split(','), port.split(',')];
  const { length } = addresses ?? names;
  if (host !== '' && names.length !== length) return 'hostaddr must have one address for each host';
  if (addresses?.some((one) => one !== '' && isIP(one) === 0)) return 'hostaddr must have IP addresses';
  if (ports.length !== 1 && ports.length !== length) return 'port must have one number, or one for each host';
  if (ports.some((one) => !/^\d*$/.test(one) || Number(one) > 65_535)) return 'port must be from 1 to 65535';
  return Array.from({ length }, (_, index) => {
    const address = addresses?.[index] || names[index] || 'localhost';
    const place = { host: names[index] || address, address, port: Number(ports[index] ?? ports[0]) || 5432 };
    // PostgreSQL has no TLS on a Unix socket.
    return (ATTEMPTS.get(address.startsWith('/') ? 'disable' : sslmode) ?? []).map((usesTls) => ({
      ...place,
      usesTls,
    }));
  });
}

/** Returns the problem, without any value, if a parameter cannot be honoured. `url` has passed `postgresUrl`. */
export function targetOf(url: string, environment: Environment = process.env): Target | string {
  const { query, parts } = split(url) as NonNullable<ReturnType<typeof split>>;
  const known = [...Object.keys(PARAMETERS), ...WITHOUT_EFFECT];
  const unknown = [...query.keys()].find((name) => !known.includes(name));
  if (unknown !== undefined) return unknownParameter(query, unknown, known);
  const parameters: Partial<Record<Name, string>> = {};
  for (const [name, { variable = '', accepts }] of Object.entries(PARAMETERS) as [Name, Parameter][]) {
    const given = query.getAll(name).at(-1);
    const value = given || parts[name] || environment[variable] || undefined;
    const checked = value ?? given;
    if (checked !== undefined && accepts?.[0].test(checked) === false)
      return `${checked === given ? name : `the variable ${variable}`} ${accepts[1]}`;
    if (value !== undefined) parameters[name] = value;
  }
  parameters.sslmode = modeOf(parameters, query);
  const hosts = conflictOf(parameters, query) ?? hostsOf(parameters);
  if (typeof hosts === 'string') return hosts;
  parameters.target_session_attrs ??= hosts.length > 1 ? 'read-write' : 'any';
  return { parameters, attempts: hosts.flat() };
}

export function checkPostgresUrl(url: string): string | undefined {
  const target = targetOf(url);
  return typeof target === 'string' ? target : undefined;
}
