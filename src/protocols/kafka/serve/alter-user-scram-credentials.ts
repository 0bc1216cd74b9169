/** AlterUserScramCredentials (KIP-554). The changes to one user are atomic. */
import { SCRAM_MECHANISMS } from '../../../model/access/access.ts';
import type { SaltedPassword } from '../../../requests/calls/access.ts';
import { controllerErrorFields, NO_ERROR } from '../acls.ts';
import { alterUserScramCredentials } from '../calls/alter-user-scram-credentials.ts';
import { errors } from '../faults.ts';
import { ask } from '../handler-steps.ts';
import { service } from '../service.ts';

interface Change {
  readonly mechanism: number;
  readonly password: SaltedPassword | null;
}

export const serveAlterUserScramCredentials = service(alterUserScramCredentials, function* ({ deletions, upsertions }) {
  const byUser = new Map<string, Change[]>([...deletions, ...upsertions].map(({ name }) => [name, []]));
  for (const { name, mechanism } of deletions) byUser.get(name)?.push({ mechanism, password: null });
  for (const { name, mechanism, iterations, salt, saltedPassword } of upsertions) {
    const password = { iterations, salt: new Uint8Array(salt), saltedPassword: new Uint8Array(saltedPassword) };
    byUser.get(name)?.push({ mechanism, password });
  }
  const results = [];
  for (const [user, changes] of byUser) results.push({ user, ...(yield* alter(user, changes)) });
  return { results };
});

function* alter(name: string, requested: readonly Change[]) {
  const changes = requested.flatMap(({ mechanism: code, password }) => {
    const mechanism = SCRAM_MECHANISMS[code - 1];
    return mechanism === undefined ? [] : [{ mechanism, password }];
  });
  if (changes.length < requested.length)
    return { errorCode: errors.UNSUPPORTED_SASL_MECHANISM, errorMessage: 'unknown SCRAM mechanism' };
  if (new Set(changes.map(({ mechanism }) => mechanism)).size < changes.length)
    return { errorCode: errors.DUPLICATE_RESOURCE, errorMessage: 'a credential is altered twice in the request' };
  const result = yield* ask<'alterScram'>({ call: 'alterScram', name, changes });
  if (result.ok) return NO_ERROR;
  const { code, message } = result.fault;
  return code === 'INVALID_REQUEST'
    ? { errorCode: errors.UNACCEPTABLE_CREDENTIAL, errorMessage: message }
    : controllerErrorFields(result.fault);
}
