/** DescribeUserScramCredentials: the broker has no user accounts, so no credentials are found. */
import { describeUserScramCredentials } from '../calls/describe-user-scram-credentials.ts';
import { errors } from '../faults.ts';
import { findDuplicates } from '../repeated-names.ts';
import { immediateService } from '../service.ts';

export const serveDescribeUserScramCredentials = immediateService(describeUserScramCredentials, ({ users }) => {
  const names = (users ?? []).map(({ name }) => name);
  const duplicates = findDuplicates(names);
  const results = [...new Set(names)].map((user) => ({
    user,
    errorCode: duplicates.has(user) ? errors.DUPLICATE_RESOURCE : errors.RESOURCE_NOT_FOUND,
    errorMessage: duplicates.has(user) ? 'duplicate user in the request' : 'the user has no SCRAM credentials',
    credentialInfos: [],
  }));
  return { errorCode: errors.NONE, results };
});
