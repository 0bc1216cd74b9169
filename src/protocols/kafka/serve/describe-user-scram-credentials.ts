/** DescribeUserScramCredentials (KIP-554). A null or empty list selects all users. */
import { SCRAM_MECHANISMS } from '../../../model/access/access.ts';
import { errorFields, NO_ERROR } from '../acls.ts';
import { describeUserScramCredentials } from '../calls/describe-user-scram-credentials.ts';
import { errors } from '../faults.ts';
import { ask } from '../handler-steps.ts';
import { findDuplicates } from '../repeated-names.ts';
import { service } from '../service.ts';

const DUPLICATE = { errorCode: errors.DUPLICATE_RESOURCE, errorMessage: 'duplicate user in the request' };
const NOT_FOUND = { errorCode: errors.RESOURCE_NOT_FOUND, errorMessage: 'the user has no SCRAM credentials' };

export const serveDescribeUserScramCredentials = service(describeUserScramCredentials, function* ({ users }) {
  const listed = yield* ask<'users'>({ call: 'users' });
  if (!listed.ok) return { ...errorFields(listed.fault), results: [] };
  const known = new Map(
    listed.value.users.flatMap(({ name, mechanisms }) => (mechanisms.length > 0 ? [[name, mechanisms] as const] : [])),
  );
  const names = users?.length ? users.map(({ name }) => name) : [...known.keys()];
  const duplicates = findDuplicates(names);
  const results = [...new Set(names)].map((user) => {
    if (duplicates.has(user)) return { user, ...DUPLICATE, credentialInfos: [] };
    const credentialInfos = (known.get(user) ?? []).map(({ mechanism, iterations }) => ({
      mechanism: SCRAM_MECHANISMS.indexOf(mechanism) + 1,
      iterations,
    }));
    return { user, ...(known.has(user) ? NO_ERROR : NOT_FOUND), credentialInfos };
  });
  return { errorCode: errors.NONE, results };
});
