/** Decides whether an entry of `users` changes its account's password. */

import type { Account } from '../../core/access/policy.ts';
import {
  formatScramHash,
  hashesIn,
  PASSWORD_HASH_RULE,
  parseForeignHash,
  parseScramHash,
} from '../../model/access/password-hash.ts';
import type { UserOptions } from '../../requests/calls/access.ts';
import type { Entry } from './entry.ts';
import type { Plan } from './plan.ts';

const PASSWORD_CHARS_MAX = 1_024;

/** What shells, CI systems, templates and secret stores would have replaced, and what people write for "fill this in". */
const PLACEHOLDERS = [
  /\$\{[^}]*\}|\{\{.*\}\}/,
  /^\$([A-Z_][A-Z\d_]*|[a-z]+(_[a-z\d]+)+|env:\w+|\(.+\))$/,
  /^(%\w+%|<[\w .:/#-]+>|__\w+__|#\{.+\}#?)$/,
  /^(ENC\[|op:\/\/|ref\+\w+:\/\/|vault:)/,
];

export const hashOf = ({ passwordHash, scram }: Account): string | undefined =>
  passwordHash ?? (formatScramHash(scram) || undefined);

function refuseRevoked(entry: Entry, { name }: Account): never {
  entry.refuse(
    `is an earlier password of ${name}, which has been replaced; give the present password or a new one, or leave it out`,
  );
}

async function newPassword(entry: Entry, plan: Plan, before: Account | undefined): Promise<UserOptions | null> {
  const password = entry.text();
  if (password === '' || password.length > PASSWORD_CHARS_MAX || password.includes('\0'))
    entry.refuse(`must have 1 to ${PASSWORD_CHARS_MAX} characters and no NUL`);
  if (PLACEHOLDERS.some((pattern) => pattern.test(password.trim())))
    entry.refuse('looks like a placeholder; name the variable with passwordEnv, or the file with passwordFile');
  if (before === undefined) return { password };
  const matches = (hash: string): Promise<boolean> => plan.api.broker.host.security.isPasswordOf(hash, password);
  const present = hashOf(before);
  // Setting the same password again would end the user's logins. Only an imported hash gains by it, which allows no SCRAM.
  if (present !== undefined && (await matches(present))) return before.passwordHash ? { password } : null;
  for (const hash of before.revoked ?? []) if (await matches(hash)) refuseRevoked(entry, before);
  if (!plan.graceMs || present === undefined) return { password };
  if (before.previous !== undefined)
    entry.refuse(`cannot get a grace period, because ${before.name} has two valid passwords; end that rotation first`);
  return { password, graceMs: plan.graceMs };
}

function newHash(entry: Entry, plan: Plan, before: Account | undefined): UserOptions | null {
  const scram = parseScramHash(entry.text());
  if (scram === null && parseForeignHash(entry.text()) === null) entry.refuse(PASSWORD_HASH_RULE);
  const passwordHash = scram ? formatScramHash(scram) : entry.text();
  if (before === undefined) return { passwordHash };
  if (hashOf(before) === passwordHash) return null;
  if (hashesIn(passwordHash).some((hash) => before.revoked?.includes(hash))) refuseRevoked(entry, before);
  if (plan.graceMs && hashOf(before)) entry.refuse('cannot get a grace period, which needs the password itself');
  return { passwordHash };
}

/** The password or hash to set, or null if the entry has none or the account has it already. */
export async function secretOf(
  { password, passwordHash }: Record<'password' | 'passwordHash', Entry>,
  plan: Plan,
  before: Account | undefined,
): Promise<UserOptions | null> {
  for (const secret of [password, passwordHash]) if (secret.value === null) secret.refuse('is empty');
  if (password.given && passwordHash.given) password.refuse('cannot be combined with passwordHash');
  if (password.given) return newPassword(password, plan, before);
  return passwordHash.given ? newHash(passwordHash, plan, before) : null;
}
