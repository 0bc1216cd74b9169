/** Turns credentials into a principal, using accounts, tokens, certificates and outside authenticators. */
import { createHmac, hash, randomBytes } from 'node:crypto';
import { setTimeout } from 'node:timers/promises';
import type { SaslInput, SaslOutput } from '../../../actors/requests/security.ts';
import type { Logger } from '../../../runtime/ports.ts';
import { loginRulesOf } from '../../core/access/login-rules.ts';
import { LoginThrottle } from '../../core/access/login-throttle.ts';
import { type Account, documentKeys, type Policy, type Secrets, secretsOf } from '../../core/access/policy.ts';
import { isUserName, USER_NAME_RULE } from '../../core/access/rules.ts';
import {
  ANONYMOUS,
  AUTHENTICATOR_MS_MAX,
  type Authenticator,
  type Credentials,
  type Origin,
  type Identity as OutsideIdentity,
  type Principal,
} from '../../model/access/access.ts';
import { loginFailure, Refusal } from '../../model/refusal.ts';
import { type AuthSettings, checkMechanism } from '../../settings/auth.ts';
import type { Keyring } from '../../settings/keyring.ts';
import type { AuditLog } from './audit-log.ts';
import { OWN_CLIENT_ID } from './http-answer.ts';
import { identify } from './identify.ts';
import type { JwtVerifier } from './jwt.ts';
import { decoyCredential, isLongSecret, type Passwords, sameSecret } from './passwords.ts';
import { checkAuthorizationId, finishScram, parseBearer, parsePlain, type ScramExchange, startScram } from './sasl.ts';
import { isServiceToken, verifyServiceToken } from './service-token.ts';

const LOG_INTERVAL_MS = 100;
const JWT = /^eyJ[\w-]+\.[\w-]+\.[\w-]+$/;
const MECHANISM_OF = { password: 'PLAIN', token: 'OAUTHBEARER', signature: 'SIGNATURE' } as const;

type Identity = Omit<Principal, 'address'>;

export interface LoginOptions {
  readonly settings: AuthSettings;
  readonly logger: Logger;
  readonly auditLog: Pick<AuditLog, 'append'>;
  readonly passwords: Passwords;
  readonly keyring: Keyring;
  readonly verifyJwt: JwtVerifier | null;
  readonly authenticators: ReadonlySet<Authenticator>;
  /** @param shardVersion the version of the policy on the shard that asks, if a shard asks. */
  readPolicy(shardVersion?: number): Promise<Policy>;
}

export function secretOf({ secret }: Policy, keyring: Keyring): string {
  if (secret === null) throw new Refusal('UNAVAILABLE', 'the node is starting');
  return keyring.open(secret, documentKeys.secret);
}

function admit(policy: Policy, principal: Principal): Principal {
  const revoked = policy.revoked(principal);
  if (revoked !== null) throw new Refusal(revoked.code, revoked.message);
  return principal;
}

function identityOf(user: string, secrets: Secrets | undefined): Identity {
  if (secrets === undefined) throw loginFailure();
  return { user, stamp: secrets.stamp };
}

/** Rights on MQTT names are of no use without a client id. Where a rule about client ids exists, that decides instead. */
function withClientId(policy: Policy, identity: Identity, { clientId }: Origin): Identity {
  const { user, rules = [] } = identity;
  if (clientId === undefined || !rules.some(({ type, effect }) => type === 'mqtt' && effect === 'allow'))
    return identity;
  const hasOwnRule = rules.some(({ type, effect }) => type === 'mqttClient' && effect === 'allow');
  if (hasOwnRule || policy.hasAllowRule(user, 'mqttClient')) return identity;
  return { ...identity, rules: [...rules, ...loginRulesOf([OWN_CLIENT_ID])] };
}

export class Logins {
  readonly #options: LoginOptions;
  readonly #throttle = new LoginThrottle();
  #nextLogAt = 0;

  constructor(options: LoginOptions) {
    this.#options = options;
  }

  /** @throws Refusal */
  async authenticate(credentials: Credentials, origin: Origin, shardVersion?: number): Promise<Principal> {
    const policy = await this.#options.readPolicy(shardVersion);
    const secret = secretOf(policy, this.#options.keyring);
    const certificates = this.#checkCertificate(origin);
    if (certificates === 'identity') return this.#byCertificateOnly(policy, origin);
    if (credentials.type === 'none')
      return this.#withoutSecret(policy, certificates === 'required' ? { ...origin, certificate: undefined } : origin);
    if (credentials.type === 'token' && isServiceToken(credentials.token))
      return admit(policy, verifyServiceToken(secret, credentials.token));
    // MQTT and AMQP clients have only a password field for their token.
    if (credentials.type === 'password' && this.#options.verifyJwt !== null && JWT.test(credentials.password))
      return this.authenticate({ type: 'token', token: credentials.password }, origin, shardVersion);
    this.#checkMechanism(MECHANISM_OF[credentials.type], origin);
    const user = credentials.type === 'token' ? '' : credentials.user;
    const account = policy.accounts.get(user);
    const signer = credentials.type === 'signature' ? this.#findSigner(account, credentials, isLongSecret) : undefined;
    const throttled = signer === undefined ? this.#throttleKeys(credentials, secret) : [];
    const attempt = this.#attempt(policy, user, throttled, origin, () => this.#verify(account, credentials, origin));
    return credentials.type === 'token' ? attempt : this.#audited(attempt, account, origin);
  }

  /** @throws Refusal */
  async sasl({ mechanism, message, state }: SaslInput, origin: Origin, shardVersion?: number): Promise<SaslOutput> {
    if (mechanism === 'PLAIN' || mechanism === 'OAUTHBEARER') {
      const { authorizationId, credentials } = mechanism === 'PLAIN' ? parsePlain(message) : parseBearer(message);
      const principal = await this.authenticate(credentials, origin, shardVersion);
      checkAuthorizationId(authorizationId, principal.user);
      return { message: '', principal };
    }
    this.#checkMechanism(mechanism, origin);
    if (this.#checkCertificate(origin) === 'identity') throw loginFailure('only a certificate logs in on this port');
    const policy = await this.#options.readPolicy(shardVersion);
    const decoyOf = (user: string) => decoyCredential(mechanism, secretOf(policy, this.#options.keyring), user);
    const candidatesOf = (user: string) => secretsOf(policy.accounts.get(user)).filter(({ scram }) => scram[mechanism]);
    const lookUp = (user: string) => candidatesOf(user)[0]?.scram[mechanism] ?? decoyOf(user);
    if (state === undefined) {
      const started = startScram(message, randomBytes(18).toString('hex'), lookUp);
      return { message: started.serverFirst, state: started };
    }
    const exchange = state as ScramExchange;
    const { user } = exchange;
    let serverFinal = '';
    const findSecrets = async (): Promise<Secrets | undefined> =>
      // An unknown user gets the same checks and errors as a known one.
      [...candidatesOf(user), undefined].find((one) => {
        serverFinal = finishScram(mechanism, exchange, message, one?.scram[mechanism] ?? decoyOf(user)) ?? '';
        return serverFinal !== '';
      });
    const found = findSecrets();
    const throttled = (await found.catch(() => undefined))?.hasLongPassword ? [] : [user];
    const attempt = this.#attempt(policy, user, throttled, origin, async () => identityOf(user, await found));
    const principal = await this.#audited(attempt, policy.accounts.get(user), origin);
    return { message: serverFinal, principal };
  }

  /** A failure names only an existing account, because an unknown name may be a password that was typed into the wrong field. */
  async #audited(attempt: Promise<Principal>, account: Account | undefined, origin: Origin): Promise<Principal> {
    const budget = origin.isPortal ? 'portal' : account?.admin ? 'administrators' : 'clients';
    const audit = (user: string, error?: string): void =>
      this.#options.auditLog.append(
        { user, address: origin.address },
        {
          operation: 'login',
          action: origin.isPortal ? 'portal' : 'password',
          resource: { type: 'user', name: user },
          details: origin.clientId === undefined ? undefined : { clientId: origin.clientId.slice(0, 200) },
          error,
          budget,
        },
      );
    try {
      const principal = await attempt;
      audit(principal.user);
      return principal;
    } catch (error) {
      // A node that is overloaded or starting has not judged the password.
      if (error instanceof Refusal && !error.fault.retryable) audit(account?.name ?? ANONYMOUS, error.fault.code);
      throw error;
    }
  }

  /** Returns what `mqtt.clientCertificates` means for this connection, and refuses it if it lacks a needed certificate. */
  #checkCertificate({ clientId, encrypted, expectsTls, certificate }: Origin): AuthSettings['mqtt.clientCertificates'] {
    const applies = clientId !== undefined && (encrypted || expectsTls);
    const mode = applies ? this.#options.settings['mqtt.clientCertificates'] : 'optional';
    if (mode !== 'optional' && certificate === undefined)
      throw loginFailure('this port needs a client certificate with a common name, signed by a trusted authority');
    return mode;
  }

  /** The devices' authority may be older than the node, and may have issued names that are special here. */
  #byCertificateOnly(policy: Policy, origin: Origin): Promise<Principal> {
    const { user = ANONYMOUS } = identify(this.#options.settings, origin) ?? {};
    if (user === ANONYMOUS || policy.accounts.get(user)?.admin)
      throw loginFailure('the certificate must name a user who is not an administrator');
    return this.#withoutSecret(policy, origin);
  }

  /** A client with a certificate, or an MQTT client with at most a user name. */
  async #withoutSecret(policy: Policy, origin: Origin): Promise<Principal> {
    const { settings } = this.#options;
    const { address, clientId, username } = origin;
    const certified = identify(settings, origin);
    if (certified === null && clientId !== undefined && !username && settings['mqtt.allowAnonymous'])
      return admit(policy, { user: ANONYMOUS, address });
    const required = new Refusal('AUTHENTICATION_REQUIRED', 'this node requires a login');
    const name = certified?.user ?? username ?? '';
    if (clientId === undefined || policy.accounts.has(name)) {
      if (certified === null) throw required;
      return admit(policy, certified);
    }
    admit(policy, { user: name, address });
    // An unverified certificate, or one that auth.mechanisms excludes, must not reach an authenticator as a proof.
    const identity = await this.#askOutside({ type: 'none' }, { ...origin, certificate: certified?.user });
    if (identity !== null && isUserName(identity.user)) return admit(policy, { ...identity, address });
    if (certified === null) throw required;
    if (settings['auth.httpUrl'] !== '') throw loginFailure();
    return admit(policy, certified);
  }

  #checkMechanism(mechanism: string, origin: Origin): void {
    const reason = checkMechanism(this.#options.settings, mechanism, origin);
    if (reason !== null) throw loginFailure(reason);
  }

  /**
   * Repeating a wrong password guesses nothing, so after its first failure it delays only itself. Clients that have missed a
   * rotation then do not lock out the others on their host.
   *
   * A token names no user until it is verified, so it is throttled by its own hash. A plugin's tokens could be guessed,
   * unlike a signature, so the first failure of each also counts for all of them.
   */
  #throttleKeys(credentials: Exclude<Credentials, { type: 'none' }>, secret: string): string[] {
    const hashOf = (text: string): string => hash('sha256', `${secret} throttle ${text}`, 'base64');
    if (credentials.type === 'signature') return [credentials.user];
    if (credentials.type === 'password')
      return [`password ${hashOf(`${credentials.user} ${credentials.password}`)}`, credentials.user];
    const own = `token ${hashOf(credentials.token)}`;
    return this.#options.verifyJwt !== null && JWT.test(credentials.token) ? [own] : [own, 'any token'];
  }

  /** Like {@link #throttled}. A refusal carries the claimed name, so that it can be listed for an app. */
  async #attempt(
    policy: Policy,
    user: string,
    names: readonly string[],
    origin: Origin,
    verify: () => Promise<Identity>,
  ): Promise<Principal> {
    if (user !== '' && !isUserName(user)) throw loginFailure(USER_NAME_RULE);
    try {
      return await this.#throttled(policy, user, names, origin, verify);
    } catch (error) {
      throw error instanceof Refusal ? new Refusal(error.fault.code, error.message, user) : error;
    }
  }

  /**
   * Applies bans and throttling. One misconfigured client must not lock out its whole host.
   * @param names what is throttled at this address, the narrowest first. Once that has failed, it alone counts.
   * It is empty for a proof of a long secret. SCRAM and signatures hide a stale secret, whose clients would otherwise lock out the others.
   */
  async #throttled(
    policy: Policy,
    user: string,
    names: readonly string[],
    { address }: Origin,
    verify: () => Promise<Identity>,
  ): Promise<Principal> {
    admit(policy, { user, address });
    if (names.length === 0) return admit(policy, { ...(await verify()), address });
    const keys = names.map((name) => `${address} ${name}`);
    if (this.#throttle.hasFailed(keys[0] as string)) keys.length = 1;
    const key = keys.at(-1) as string;
    const waitMs = this.#throttle.reserve(key, performance.now());
    if (waitMs === null) throw new Refusal('TOO_MANY_REQUESTS', `too many failed logins from ${address}`);
    if (waitMs > 0) await setTimeout(waitMs);
    try {
      const identity = await verify();
      if (!isUserName(identity.user)) throw loginFailure(USER_NAME_RULE);
      this.#throttle.succeeded(key);
      return admit(policy, { ...identity, address });
    } catch (error) {
      if (error instanceof Refusal && error.fault.retryable) throw error;
      const now = performance.now();
      for (const failed of keys) this.#throttle.failed(failed, now);
      if (now < this.#nextLogAt) throw error;
      this.#nextLogAt = now + LOG_INTERVAL_MS;
      // An unknown name may be a password that was typed into the wrong field.
      const known = policy.accounts.has(user) ? user : undefined;
      this.#options.logger.warn(
        {
          address,
          user: known,
          reason: (error as Error).message,
          manual: 'docs/reference/symptoms.md#a-login-or-a-request-is-denied',
        },
        'login failed',
      );
      throw error;
    }
  }

  /** Outside authenticators are asked only about names without an account, and about tokens that the node cannot verify itself. */
  async #verify(account: Account | undefined, credentials: Credentials, origin: Origin): Promise<Identity> {
    const { verifyJwt, passwords } = this.#options;
    if (credentials.type === 'token' && verifyJwt !== null && JWT.test(credentials.token))
      return verifyJwt(credentials.token);
    const external = account === undefined ? await this.#askOutside(credentials, origin) : null;
    if (external !== null) return external;
    const queue = origin.clientId === undefined ? 'other' : 'mqtt';
    const candidates = secretsOf(account);
    if (credentials.type === 'password')
      return identityOf(
        credentials.user,
        await passwords.find(candidates, credentials.password, credentials.user, queue),
      );
    if (credentials.type !== 'signature') throw loginFailure();
    return identityOf(credentials.user, this.#findSigner(account, credentials));
  }

  /** Returns the account's secrets whose key has made the signature. */
  #findSigner(
    account: Account | undefined,
    { user, content, signature }: Extract<Credentials, { type: 'signature' }>,
    accepts = (_key: string): boolean => true,
  ): Secrets | undefined {
    return secretsOf(account).find(({ signingKey }) => {
      const key = signingKey && this.#options.keyring.open(signingKey, documentKeys.user(user));
      if (!key || !accepts(key)) return false;
      const expected = createHmac('sha1', key).update(content).digest();
      return (
        sameSecret(expected.toString('base64'), signature) ||
        sameSecret(expected.toString('hex'), signature.toLowerCase())
      );
    });
  }

  async #askOutside(credentials: Credentials, origin: Origin): Promise<Identity | null> {
    for (const authenticator of this.#options.authenticators) {
      const timeout = setTimeout(AUTHENTICATOR_MS_MAX, 'late' as const, { ref: false });
      const result = await Promise.race([authenticator(credentials, origin), timeout]).catch((error: unknown) => {
        throw error instanceof Refusal ? error : loginFailure();
      });
      if (result === 'late')
        throw new Refusal('UNAVAILABLE', `an authenticator did not respond within ${AUTHENTICATOR_MS_MAX} ms`);
      if (result) return withClientId(await this.#options.readPolicy(), this.#vouched(result), origin);
    }
    return null;
  }

  /** Copies by field, so that an authenticator cannot mark a principal as internal. */
  #vouched({ user, expiresAt, rules }: OutsideIdentity): Identity {
    try {
      return { user, ...(expiresAt !== undefined && { expiresAt }), ...(rules && { rules: loginRulesOf(rules) }) };
    } catch (error) {
      throw loginFailure(`an authenticator returned invalid rules: ${(error as Error).message}`);
    }
  }
}
