/** Requests that list, apply and forget the entries of what can be undone. */
import type { Impact } from '../model/impact.ts';

export const UNDO_ACTIONS = ['offer', 'list', 'apply', 'forget'] as const;

export interface UndoRequest {
  readonly call: 'undo';
  /** `offer` returns only a fresh id for an action that is to be kept, or none if the cluster keeps nothing. */
  readonly action: (typeof UNDO_ACTIONS)[number];
  /** Needed by `apply` and `forget`. With `list`, it selects one entry. */
  readonly id?: string;
  readonly validateOnly?: boolean;
}

/** A deletion, purge, reset or shortened retention that can be taken back. */
export interface Undoable {
  /** The argument of `apply` and `forget`. */
  readonly id: string;
  /** The command that would be taken back, such as `topic delete` or `queue purge`. */
  readonly action: string;
  /** The name of the topic, queue, group or setting. */
  readonly subject: string;
  /** When the action was carried out, in ms since 1970. */
  readonly at: number;
  /** When the entry expires, in ms since 1970. It is given up earlier if the broker needs the room. */
  readonly until: number;
  /** Who carried the action out, if the cluster has accounts. */
  readonly user?: string;
  /** How many messages are kept. */
  readonly messages: number;
  /** An estimate of the disk space that is kept, for one replica. */
  readonly bytes: number;
  /** An undo was interrupted, and has to be repeated. */
  readonly isApplying?: boolean;
}

export interface UndoReply {
  readonly call: 'undo';
  /** The present value of `undo.keepMs`. */
  readonly keepMs: number;
  /** Newest first. For `apply` and `forget`, the one entry as it was. */
  readonly entries: readonly Undoable[];
  readonly offered?: string;
  readonly impact?: Impact;
}
