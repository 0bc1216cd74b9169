/** What a protocol's session needs to know about logins. */
import { type Action, ANONYMOUS, type Resource, type SaslMechanism } from '../model/access/access.ts';
import type { Fault } from '../model/faults.ts';

/** What a protocol session knows about its connection's login. */
export interface SessionAccess {
  /** Whether clients must log in. */
  readonly enabled: boolean;
  /** Undefined while the client has yet to log in. */
  readonly user: string | undefined;
  /** Null if the client has a valid login or needs none. */
  readonly rejection: Fault | null;
  /** The mechanisms offered on this connection. */
  readonly mechanisms: readonly SaslMechanism[];
  /** Returns null if the client has the right. */
  authorize(action: Action, resource: Resource): Fault | null;
}

export const OPEN_ACCESS: SessionAccess = {
  enabled: false,
  user: ANONYMOUS,
  rejection: null,
  mechanisms: [],
  authorize: () => null,
};
