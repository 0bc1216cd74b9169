/** The request that manages mirrors. An action that outlasts its request is continued with `wait`. */
import type { MirrorAction } from '../model/mirror/spec.ts';
import type { BatchSummary, StateCut, TopicFacts } from '../model/mirror/state.ts';

export interface MirrorRequest {
  readonly call: 'mirror';
  readonly action: MirrorAction;
  /** Empty for `list`. */
  readonly name: string;
  /** The action's `MirrorOptions` as JSON. */
  readonly options: string;
  /**
   * For `wait`: from the previous reply. An action is abandoned if no request waits for it.
   * The native protocol calls the id of an action's run `job`.
   */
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

/** What the mirror of another cluster asks of this one. */
export type MirrorSourceRequest = { readonly call: 'mirrorSource' } & (
  | { readonly action: 'topics'; readonly names: readonly string[] }
  /** Makes the due messages of these topics wait for a few seconds, so that their logs stand still for a promotion. */
  | { readonly action: 'defer'; readonly names: readonly string[] }
  /** `version` is that of the definitions which the mirror has. */
  | { readonly action: 'cut'; readonly version: string }
  | { readonly action: 'read'; readonly log: number; readonly offset: number }
  /** Describes the batch at `offset` in the partition with the index `log`, of the one topic in `names`. */
  | { readonly action: 'batch'; readonly names: readonly string[]; readonly log: number; readonly offset: number }
);

export interface MirrorSourceReply {
  readonly call: 'mirrorSource';
  readonly topics: readonly TopicFacts[];
  readonly cut?: StateCut;
  readonly batch?: BatchSummary;
  readonly bytes?: Uint8Array;
}
