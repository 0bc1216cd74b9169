/** The options of a connection to another broker. */

import { access, constants } from 'node:fs/promises';
import { type Parser, text } from '../../../settings/parsers.ts';
import { type OptionsOf, optional, required, secret } from '../../kind.ts';
import { percentDecoded } from '../../secrets.ts';
import { readPem, unknownParameter } from '../connection-options.ts';

/** The parameters with which other clients set up TLS. */
const TLS_PARAMETER = /^(ssl.*|tls.*|(ca|ca_?cert|cert|key)_?file|ca|cert|verify|rejectUnauthorized)$/i;

const URLS_MAX = 16;

const urlsOf = (schemes: readonly string[]): Parser<string | readonly string[]> => ({
  allowed: `a URL with a host and the scheme ${schemes.join(' or ')}, or a list of up to ${URLS_MAX} for the nodes of one cluster`,
  parse: (given) => {
    const isValid = (one: unknown): boolean => {
      const url = typeof one === 'string' && URL.canParse(one) ? new URL(one) : undefined;
      return Boolean(url?.hostname) && schemes.includes(url?.protocol.slice(0, -1) ?? '');
    };
    const all = [given].flat();
    return all.length > 0 && all.length <= URLS_MAX && all.every(isValid) ? (given as string | string[]) : undefined;
  },
});

/** YAML reads a password such as 1234 as a number. */
const word: Parser<string> = {
  ...text,
  parse: (given) => text.parse(Number.isSafeInteger(given) ? `${given}` : given),
};

export const connectionOptions = (...schemes: string[]) => ({
  url: required(urlsOf(schemes)),
  username: optional(word),
  password: secret(optional(word)),
  caFile: optional(text),
  certFile: optional(text),
  keyFile: optional(text),
});

export type ConnectionOptions = OptionsOf<ReturnType<typeof connectionOptions>>;
export type Refuse = (option: string, message: string) => void;

/** The options with one of their URLs. */
export type AtOneUrl<Options extends ConnectionOptions = ConnectionOptions> = Options & { readonly url: string };

export const eachUrl = <Options extends ConnectionOptions>(options: Options): AtOneUrl<Options>[] =>
  [options.url].flat().map((url) => ({ ...options, url }));

/** By a connector's options: the index of the URL that it last reached. */
const lastReached = new WeakMap<ConnectionOptions, number>();

/** Tries each URL once, starting with the one that worked last. */
export async function connectToAny<Options extends ConnectionOptions, T>(
  options: Options,
  connect: (options: AtOneUrl<Options>) => Promise<T>,
): Promise<T> {
  const all = eachUrl(options);
  const failures: string[] = [];
  for (let index = lastReached.get(options) ?? 0; ; index = (index + 1) % all.length) {
    const one = all[index] as AtOneUrl<Options>;
    try {
      const connection = await connect(one);
      lastReached.set(options, index);
      return connection;
    } catch (error) {
      if (all.length === 1) throw error;
      if (failures.push(`${new URL(one.url).host}: ${(error as Error).message}`) === all.length)
        throw new Error(failures.join('; '));
    }
  }
}

export async function checkConnection(options: ConnectionOptions, refuse: Refuse): Promise<void> {
  const isSecure = eachUrl(options).every(({ url }) => /^(mqtts|wss|amqps):/i.test(url));
  for (const name of ['caFile', 'certFile', 'keyFile'] as const) {
    const file = options[name];
    if (file === undefined) continue;
    if (!isSecure) refuse(name, 'needs a URL with TLS');
    else await access(file, constants.R_OK).catch(({ code }) => refuse(name, `cannot read ${file} (${code})`));
  }
  if ((options.certFile === undefined) !== (options.keyFile === undefined))
    refuse(options.certFile === undefined ? 'keyFile' : 'certFile', 'needs both certFile and keyFile');
}

/**
 * Returns the problem with the first parameter of the URL that would have no effect.
 * @param honoured has the accepted values of each parameter. Without it, the server gets the query, as with WebSocket.
 */
export function checkQuery(url: string, honoured?: Readonly<Record<string, RegExp | string>>): string | undefined {
  const { searchParams } = new URL(url);
  for (const [name, value] of searchParams) {
    const values = honoured && Object.hasOwn(honoured, name) ? honoured[name] : undefined;
    if (values === undefined && TLS_PARAMETER.test(name))
      return `${unknownParameter(searchParams, name, [])}; the scheme turns TLS on, and caFile, certFile and keyFile set it up`;
    if (values === undefined && honoured) return unknownParameter(searchParams, name, Object.keys(honoured));
    if (typeof values === 'string' && value.toLowerCase() !== values)
      return `the parameter ${name} must be ${values} here`;
    if (values instanceof RegExp && !values.test(value)) return `the parameter ${name} must match ${values}`;
  }
  return undefined;
}

/** Read for each connection, so that a renewed certificate needs no reload. */
export async function tlsOptions({ caFile, certFile, keyFile }: ConnectionOptions) {
  return {
    // Otherwise NODE_TLS_REJECT_UNAUTHORIZED could turn the verification off.
    rejectUnauthorized: true,
    ...(caFile && { ca: await readPem('caFile', caFile) }),
    ...(certFile && keyFile && { cert: await readPem('certFile', certFile), key: await readPem('keyFile', keyFile) }),
  };
}

/** The options take precedence over the URL. */
export function loginOf({ url, username, password }: AtOneUrl) {
  const given = new URL(url);
  return { username: username ?? percentDecoded(given.username), password: password ?? percentDecoded(given.password) };
}
