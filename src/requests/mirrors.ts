/** The request that manages mirrors. An action that outlasts its request is continued with `wait`. */
import type { MirrorAction } from '../model/mirror/spec.ts';

export interface MirrorRequest {
  readonly call: 'mirror';
  readonly action: MirrorAction;
  /** Empty for `list`. */
  readonly name: string;
  /** The action's `MirrorOptions` as JSON. */
  readonly options: string;
  /** For `wait`: from the previous reply. An action is abandoned if no request waits for it. */
  readonly job?: string;
}

/** The progress of an action that is taking effect, and can no longer be abandoned. */
export const COMMITTING = 'storing the change';

export interface MirrorReply {
  readonly call: 'mirror';
  /** The action's `MirrorResults` as JSON, once it has finished. */
  readonly result?: string;
  /** Until then: what it is waiting for, and the job to ask for. */
  readonly progress?: string;
  readonly job?: string;
}
