/** Validates changes to accounts, rules and bans, and turns them into document writes. Invalid changes throw a `Refusal`. */

import crypto, { randomBytes, randomUUID } from 'node:crypto';
import { brokerDateNow, brokerNow } from '../../../runtime/platform/broker-now.ts';
import { inRange, parseAddress, parseRange, UNKNOWN_ADDRESS } from '../../base/address-range.ts';
import { ITERATIONS_MAX, ITERATIONS_MIN, SCRAM_HASHES } from '../../client/network/scram-keys.ts';
import { isNamed } from '../../core/access/bans.ts';
import {
  type Account,
  documentKeys,
  type Policy,
  type Secrets,
  type StoredAccount,
  secretsOf,
} from '../../core/access/policy.ts';
import { checkRule, isUserName, USER_NAME_RULE } from '../../core/access/rules.ts';
import {
  type AclRule,
  type Ban,
  CLUSTER,
  GRACE_MS_MAX,
  type Principal,
  TOPIC_MODES,
  type TopicMode,
} from '../../model/access/access.ts';
import {
  formatScramHash,
  hashesIn,
  NO_PASSWORD,
  PASSWORD_HASH_RULE,
  parseForeignHash,
  parseScramHash,
} from '../../model/access/password-hash.ts';
import type { DocumentWrite } from '../../model/metadata/documents.ts';
import { Refusal } from '../../model/refusal.ts';
import { checkName } from '../../model/topics/topic.ts';
import type { RequestOf } from '../../requests/request.ts';
import type { Keyring } from '../../settings/keyring.ts';
import { credentialOf, isLongSecret, type Passwords, SECRET_CHARS_MAX } from './passwords.ts';

/** Accounts share a pool of the metadata, in which a revoked password takes a quarter of an account's room. */
const REVOKED_PASSWORDS_MAX = 10;

const invalid = (message: string): Refusal => new Refusal('INVALID_REQUEST', message);
const unknownUser = (name: string): Refusal => new Refusal('UNKNOWN_USER', `user ${name} does not exist`);

/** Adds the password that a change replaces. The account's first password stays, because an old file most likely has it. */
function revokedAfter(before: Account, after: Password): Account['revoked'] {
  const kept = hashesIn(textOf(after));
  const replaced = hashesIn(textOf(before)).find((hash) => !kept.includes(hash));
  if (replaced === undefined) return before.revoked;
  const all = [replaced, ...(before.revoked ?? [])];
  return all.filter((_, at) => at < REVOKED_PASSWORDS_MAX || at === all.length - 1);
}

/** Null deletes the account. */
function writeAccount(policy: Policy, name: string, account: Omit<Account, 'name'> | null): DocumentWrite {
  if (!isUserName(name)) throw invalid(USER_NAME_RULE);
  const before = policy.accounts.get(name);
  const isLastAdmin = before?.admin && ![...policy.accounts.values()].some((other) => other.admin && other !== before);
  if (isLastAdmin && !account?.admin) throw invalid(`${name} is the last administrator; add another one first`);
  return {
    key: documentKeys.user(name),
    json: account && JSON.stringify({ name, ...account, revoked: before && revokedAfter(before, account) }),
    ifVersion: before?.version ?? 0,
  };
}

type Password = Pick<Account, 'scram' | 'passwordHash'>;

export function passwordOfHash(hash: string): Password {
  const scram = hash === NO_PASSWORD ? {} : parseScramHash(hash);
  if (scram !== null) return { scram };
  const parsed = parseForeignHash(hash);
  if (parsed === null) throw invalid(PASSWORD_HASH_RULE);
  if (parsed.type === 'argon2id' && !('argon2Sync' in crypto)) throw invalid('argon2id hashes need Node 24.7 or later');
  return { scram: {}, passwordHash: hash };
}

const textOf = ({ passwordHash, scram }: Password): string => passwordHash ?? formatScramHash(scram);

/** The secrets that stay valid beside the account's own after a change. */
function previousOf(
  before: Account | undefined,
  replacesSecret: boolean,
  graceMs: number | undefined,
): Account['previous'] {
  if (graceMs === undefined) return replacesSecret ? undefined : before?.previous;
  if (graceMs > GRACE_MS_MAX) throw invalid(`graceMs must be at most ${GRACE_MS_MAX} (90 days), got ${graceMs}`);
  if (before === undefined) throw invalid('graceMs needs an existing user, whose old secrets it keeps valid');
  if (graceMs === 0) return undefined;
  const { name, stamp, scram, passwordHash, signingKey, hasLongPassword, previous } = before;
  if (replacesSecret && previous !== undefined)
    throw invalid(`user ${name} has two valid secrets already; end that rotation first, with a grace of 0`);
  const kept = replacesSecret ? { stamp, scram, passwordHash, signingKey, hasLongPassword } : previous;
  if (kept === undefined)
    throw invalid(`user ${name} has no previous secrets; give a grace together with a new secret`);
  return { ...kept, until: brokerNow() + graceMs };
}

export async function alterUser(
  policy: Policy,
  request: Omit<RequestOf<'alterUser'>, 'call'>,
  passwords: Passwords,
  keyring: Keyring,
): Promise<DocumentWrite> {
  const { name, create, password, passwordHash, signingKey } = request;
  const before = policy.accounts.get(name);
  if (create && before !== undefined) throw new Refusal('USER_EXISTS', `user ${name} already exists`);
  if (!create && before === undefined) throw unknownUser(name);
  if (create && !password && !passwordHash && !signingKey)
    throw invalid('a new user needs a password or a signing key');
  if (
    password === '' ||
    [password, signingKey].some((secret = '') => secret.length > SECRET_CHARS_MAX || secret.includes('\0'))
  )
    throw invalid(`a password or signing key must have 1 to ${SECRET_CHARS_MAX} characters and no NUL`);
  if (password !== undefined && passwordHash !== undefined)
    throw invalid('a user can get a password or a password hash, but not both');
  const kept: Password = { scram: before?.scram ?? {}, passwordHash: before?.passwordHash };
  const hashed = passwordHash === undefined ? kept : passwordOfHash(passwordHash);
  const replacesSecret =
    password !== undefined ||
    textOf(hashed) !== textOf(kept) ||
    (signingKey !== undefined && before?.signingKey !== undefined);
  const previous = previousOf(before, replacesSecret, request.graceMs);
  if (previous !== undefined && replacesSecret && passwordHash !== undefined)
    throw invalid('a grace needs the new password itself, not its hash');
  const isLong =
    password === undefined ? textOf(hashed) === textOf(kept) && before?.hasLongPassword : isLongSecret(password);
  return writeAccount(policy, name, {
    previous,
    hasLongPassword: isLong || undefined,
    admin: request.admin ?? before?.admin ?? false,
    stamp: before === undefined || replacesSecret ? randomUUID() : before.stamp,
    ...(password === undefined ? hashed : { scram: await passwords.credentialsFor(password, previous?.scram) }),
    signingKey:
      (signingKey ? keyring.seal(signingKey, documentKeys.user(name)) : (signingKey ?? before?.signingKey)) ||
      undefined,
  });
}

/** Removes the previous secrets whose time has passed, which ends their logins. */
export const endRotation = (policy: Policy, name: string): DocumentWrite => {
  const { name: _, version: _version, previous: _previous, ...account } = policy.accounts.get(name) as StoredAccount;
  return writeAccount(policy, name, account);
};

export const newClusterSecret = (keyring: Keyring): DocumentWrite => ({
  key: documentKeys.secret,
  json: JSON.stringify(keyring.seal(randomBytes(32).toString('base64'), documentKeys.secret)),
});

/**
 * Brings every stored secret under the keyring's first key. Logins continue.
 * @throws MissingKey
 */
export function resealSecrets(policy: Policy, keyring: Keyring): DocumentWrite[] {
  const writes: DocumentWrite[] = [];
  if (policy.secret !== null && !keyring.isCurrent(policy.secret)) {
    keyring.open(policy.secret, documentKeys.secret);
    // Earlier records and backups still hold the old secret, and no client depends on it.
    writes.push(newClusterSecret(keyring));
  }
  for (const stored of policy.accounts.values()) {
    if (secretsOf(stored).every(({ signingKey }) => signingKey === undefined || keyring.isCurrent(signingKey)))
      continue;
    const { name, version: _, ...account } = stored;
    const document = documentKeys.user(name);
    const resealed = <T extends Secrets>(secrets: T): T => ({
      ...secrets,
      signingKey: secrets.signingKey && keyring.seal(keyring.open(secrets.signingKey, document), document),
    });
    writes.push(
      writeAccount(policy, name, { ...resealed(account), previous: account.previous && resealed(account.previous) }),
    );
  }
  return writes;
}

export function alterScram(policy: Policy, { name, changes }: RequestOf<'alterScram'>): DocumentWrite {
  const before = policy.accounts.get(name);
  // The client has chosen its own salt, under which the previous password would not work.
  if (before?.previous !== undefined)
    throw invalid(`user ${name} has two valid secrets; end that rotation first, with a grace of 0`);
  const scram = { ...before?.scram };
  for (const { mechanism, password } of changes) {
    if (password === null) {
      if (scram[mechanism] === undefined)
        throw new Refusal('UNKNOWN_USER', `user ${name} has no ${mechanism} credential`);
      delete scram[mechanism];
      continue;
    }
    const { iterations, salt, saltedPassword } = password;
    const { bytes } = SCRAM_HASHES[mechanism];
    if (iterations < ITERATIONS_MIN || iterations > ITERATIONS_MAX)
      throw invalid(`iterations must be from ${ITERATIONS_MIN} to ${ITERATIONS_MAX}, got ${iterations}`);
    if (salt.length === 0 || salt.length > SECRET_CHARS_MAX || saltedPassword.length !== bytes)
      throw invalid(`the salt must have 1 to ${SECRET_CHARS_MAX} bytes, and the salted password ${bytes}`);
    scram[mechanism] = credentialOf(mechanism, password);
  }
  if (Object.keys(scram).length === 0 && !before?.signingKey) return writeAccount(policy, name, null);
  const keepsLogins =
    before !== undefined && !before.passwordHash && !changes.some(({ mechanism }) => before.scram[mechanism]);
  const stamp = keepsLogins ? before.stamp : randomUUID();
  return writeAccount(policy, name, { admin: before?.admin ?? false, stamp, scram, signingKey: before?.signingKey });
}

export function deleteUser(policy: Policy, name: string): DocumentWrite[] {
  if (!policy.accounts.has(name)) throw unknownUser(name);
  return [writeAccount(policy, name, null), ...removeRules(policy, [...policy.rulesNaming(name).values()])];
}

export function writeRule(given: AclRule): DocumentWrite {
  const error = checkRule(given);
  if (error !== null) throw invalid(error);
  const rule = given.type === 'cluster' ? { ...given, name: CLUSTER.name, prefix: false } : given;
  return { key: documentKeys.rule(rule), json: JSON.stringify(rule) };
}

/** Skips rules that do not exist. */
export function removeRules(policy: Policy, rules: readonly AclRule[]): DocumentWrite[] {
  const keys = rules.flatMap((rule) => {
    const { key } = writeRule(rule);
    return policy.rulesNaming(rule.user).has(key) ? key : [];
  });
  return [...new Set(keys)].map((key) => ({ key, json: null }));
}

export const isActive = ({ until }: Ban): boolean => until === undefined || until > brokerDateNow();

/** Also removes expired bans. */
export function alterBan(policy: Policy, ban: Ban, caller: Principal | undefined): DocumentWrite[] {
  const { type, name } = ban;
  const range = parseRange(name);
  if (type === 'user' && !isUserName(name)) throw invalid(USER_NAME_RULE);
  if (type !== 'user' && range === null)
    throw invalid(`the address must be an IP address or a CIDR range, got ${name}`);
  const hitsCaller =
    type === 'user'
      ? caller !== undefined && isNamed(caller, name)
      : caller?.address === UNKNOWN_ADDRESS || inRange(range, parseAddress(caller?.address ?? ''));
  if (hitsCaller && isActive(ban)) throw invalid(`banning ${name} would lock out the client that asks for it`);
  if (type === 'user' && range !== null && isActive(ban) && !policy.accounts.has(name))
    throw invalid(`${name} is an address, and no user has that name; ban it with the type address`);
  const existing = policy.bans;
  if (!isActive(ban) && !existing.some((one) => one.type === type && one.name === name))
    throw invalid(`${type} ${name} is not banned`);
  return [...existing.filter((one) => !isActive(one)), ban].map((one) => ({
    key: documentKeys.ban(one),
    json: isActive(one) ? JSON.stringify(one) : null,
  }));
}

export function writeTopicMode(name: string, mode: TopicMode): DocumentWrite {
  const checked = checkName('topic', name);
  if (!checked.ok) throw new Refusal(checked.fault.code, checked.fault.message);
  if (!TOPIC_MODES.includes(mode)) throw invalid(`mode must be one of ${TOPIC_MODES.join(', ')}, got ${mode}`);
  return { key: documentKeys.topic(name), json: mode === 'read-write' ? null : JSON.stringify(mode) };
}
