/** The client's side of a login: chooses the SASL mechanism and runs its exchange. */
import { pbkdf2, randomUUID } from 'node:crypto';
import { promisify } from 'node:util';
import { SCRAM_MECHANISMS, type ScramMechanism } from '../../model/access/access.ts';
import type { ReplyOf, RequestOf } from '../../requests/request.ts';
import { CallboardError, invalidOption } from '../errors.ts';
import { ITERATIONS_MAX, ITERATIONS_MIN, SCRAM_HASHES, scramHmac, scramKeys, xor } from './scram-keys.ts';

export interface LoginOptions {
  /** The account to log in as, with `password`. */
  readonly user?: string | undefined;
  readonly password?: string | undefined;
  /** A bearer token such as a JWT. A function is called for each connection, and again before its token expires. */
  readonly token?: string | (() => string | Promise<string>) | undefined;
  /** How the password is proved. Default: PLAIN over TLS or loopback, otherwise SCRAM-SHA-256. */
  readonly mechanism?: 'PLAIN' | ScramMechanism | undefined;
}

type Send = (request: RequestOf<'authenticate'>) => Promise<ReplyOf<'authenticate'>>;

/** Logs in at `host`. Resolves with the time after which the login should be renewed, if it can be. */
export type LogIn = (host: string, send: Send) => Promise<number | undefined>;

const RENEW_AT_SHARE = 0.8;
const RENEW_MS_MIN = 100;

/** Returns undefined without credentials. They stay in the closure, so that printing a client does not show them. */
export function loginOf(
  { user, password, token, mechanism }: LoginOptions,
  isConfidential: (host: string) => boolean,
): LogIn | undefined {
  if (!user !== !password) throw invalidOption('user and password must be given together');
  if (user && token) throw invalidOption('give either user and password, or token');
  if (mechanism !== undefined && mechanism !== 'PLAIN' && !SCRAM_MECHANISMS.includes(mechanism))
    throw invalidOption(`mechanism must be PLAIN, ${SCRAM_MECHANISMS.join(' or ')}, got ${mechanism}`);
  if (token)
    return async (_host, send) => {
      const message = `n,,\x01auth=Bearer ${typeof token === 'string' ? token : await token()}\x01\x01`;
      const { lifetimeMs } = await send({ call: 'authenticate', mechanism: 'OAUTHBEARER', message });
      return typeof token === 'string' ? undefined : renewalOf(lifetimeMs);
    };
  if (!user || !password) return undefined;
  return async (host, send) => {
    const chosen = mechanism ?? (isConfidential(host) ? 'PLAIN' : 'SCRAM-SHA-256');
    const step = (message: string) => send({ call: 'authenticate', mechanism: chosen, message });
    const { lifetimeMs } = await (chosen === 'PLAIN'
      ? step(`\0${user}\0${password}`)
      : scram(chosen, user, password, step));
    return renewalOf(lifetimeMs);
  };
}

const renewalOf = (lifetimeMs: number | undefined): number | undefined =>
  lifetimeMs && Math.max(RENEW_MS_MIN, lifetimeMs * RENEW_AT_SHARE);

async function scram(
  mechanism: ScramMechanism,
  user: string,
  password: string,
  step: (message: string) => Promise<ReplyOf<'authenticate'>>,
): Promise<ReplyOf<'authenticate'>> {
  const ownNonce = randomUUID();
  const clientFirst = `n=${user.replaceAll('=', '=3D').replaceAll(',', '=2C')},r=${ownNonce}`;
  const { message: serverFirst } = await step(`n,,${clientFirst}`);
  const [, nonce = '', salt = '', count] = /^r=([^,]+),s=([^,]+),i=(\d+)/.exec(serverFirst) ?? [];
  const iterations = Number(count);
  if (!nonce.startsWith(ownNonce) || iterations < ITERATIONS_MIN || iterations > ITERATIONS_MAX)
    throw new CallboardError('AUTHENTICATION_FAILED', 'the node sent an invalid SCRAM challenge');
  const { bytes, digest } = SCRAM_HASHES[mechanism];
  const keys = scramKeys(
    mechanism,
    await promisify(pbkdf2)(password, Buffer.from(salt, 'base64'), iterations, bytes, digest),
  );
  const withoutProof = `c=biws,r=${nonce}`;
  const sign = (key: Buffer): Buffer => scramHmac(mechanism, key, `${clientFirst},${serverFirst},${withoutProof}`);
  const reply = await step(`${withoutProof},p=${xor(keys.clientKey, sign(keys.storedKey)).toString('base64')}`);
  if (reply.message !== `v=${sign(keys.serverKey).toString('base64')}`)
    throw new CallboardError('AUTHENTICATION_FAILED', 'the node could not prove that it knows the password');
  return reply;
}
