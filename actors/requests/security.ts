/** The security services that a connection needs beyond the hooks that all protocols use. */
import type { Policy } from '../../src/core/access/policy.ts';
import type { Origin, Principal, SaslMechanism, Security } from '../../src/model/access/access.ts';
import type { Result } from '../../src/model/faults.ts';
import type { AccessReply, AccessRequest } from '../../src/requests/calls/access.ts';
import type { Reply, Request } from '../../src/requests/request.ts';

export interface SaslInput {
  readonly mechanism: SaslMechanism;
  readonly message: string;
  /** The state from the previous step of this exchange. It never leaves the node. */
  readonly state?: unknown;
}

export interface SaslOutput {
  readonly message: string;
  readonly state?: unknown;
  /** Present once the exchange is complete. */
  readonly principal?: Principal;
}

export interface ConnectionSecurity extends Security {
  /** Null until the shard has received its metadata. */
  readonly policy: Policy | null;
  readonly audits: boolean;
  readonly autoCreatesTopics: boolean;
  /** Calls `done` once there is a policy, or after a timeout. */
  whenLoaded(done: () => void): void;

  mechanisms(origin: Origin): SaslMechanism[];
  /** The identity of a connection before any login: anonymous, that of its certificate, or none. */
  identify(origin: Origin): Principal | null;
  sasl(input: SaslInput, origin: Origin, done: (result: Result<SaslOutput>) => void): void;
  /** Writes the audit entry that follows from the call's record. */
  auditCall(principal: Principal, request: Request, reply: Reply | null): void;
  execute(request: AccessRequest, caller: Principal & Origin, done: (result: Result<AccessReply>) => void): void;
}
