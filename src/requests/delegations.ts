/** Internal request API for the recorded users of indirect access. */
import type { DelegationReport, Findings } from '../model/delegations.ts';

/** Without `name`, a listing has the objects whose user is missing or refused, and an assignment only the former. */
export interface DelegationsRequest {
  readonly call: 'delegations';
  readonly type?: DelegationReport['type'];
  readonly name?: string;
  /** Lists the objects that have this recorded user, whether or not it is refused. */
  readonly ofUser?: string;
  /** Records this user in the selected objects, except in those for which it lacks a right. */
  readonly assign?: string;
  /** Removes the repeating messages of this user, and takes its name from its delayed ones, which are then never sent. */
  readonly endUser?: string;
}

export interface DelegationsReply extends Findings {
  readonly call: 'delegations';
}
