/** Allows everything. Simulations pass it, because they have no main thread to verify logins. */
import type { ConnectionSecurity } from '../../../actors/requests/security.ts';
import { Policy } from '../../core/access/policy.ts';
import { ANONYMOUS } from '../../model/access/access.ts';
import { failed, ok } from '../../model/faults.ts';
import type { ShardMetadata } from '../../model/metadata/shared-metadata.ts';

const NO_SERVICE = failed('UNKNOWN_CALL', 'a simulated node has no security service');

export const NO_SECURITY: ConnectionSecurity = {
  enabled: false,
  audits: false,
  autoCreatesTopics: true,
  version: 0,
  policy: new Policy({ enabled: false, superusers: [], userShare: 1, now: () => 0 }),
  whenLoaded: (done) => done(),
  mechanisms: () => [],
  identify: ({ address }) => ({ user: ANONYMOUS, address }),
  authenticate: (_credentials, { address }, done) => done(ok({ user: ANONYMOUS, address })),
  sasl: (_input, _origin, done) => done(NO_SERVICE),
  execute: (_request, _caller, done) => done(NO_SERVICE),
  authorize: () => null,
  allowance: () => undefined,
  topic: () => undefined,
  revoked: () => null,
  audit: () => {},
  auditCall: () => {},
};

export type UserShares = Readonly<Record<string, number>>;

/** Makes each client's host a user who has every right. The hosts in `shares` may fill only that part of a budget. */
export const securityWithShares = (shares: UserShares, metadata: ShardMetadata): ConnectionSecurity => ({
  ...NO_SECURITY,
  enabled: true,
  topic: (key) => metadata.topic(key),
  identify: ({ address }) => ({ user: address, address }),
  allowance: ({ user }) => ({ user, share: shares[user] ?? 1 }),
});
