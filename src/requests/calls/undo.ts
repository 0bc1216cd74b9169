/** The call that lists, applies and forgets the entries of what can be undone. */
import { byAction, destructiveCall } from '../call.ts';
import { loginOnly } from '../needs.ts';
import { undoId } from '../shapes/impact.ts';
import { anyString, flag, list, natural, oneOf, optional, structOf, type TypeOf } from '../shapes/shape.ts';

const common = {
  /** The argument of `apply` and `forget`. */
  id: anyString,
  /** The command that would be taken back, such as `topic delete` or `queue purge`. */
  action: anyString,
  /** The name of the topic, queue, group or setting. */
  subject: anyString,
  /** When the action was carried out, in ms since 1970. */
  at: natural(),
  /** When the entry expires, in ms since 1970. It is given up earlier if the broker needs the room. */
  until: natural(),
  /** Who carried the action out, if the cluster has accounts. */
  user: optional(anyString),
  /** How many messages are kept. */
  messages: natural(),
  /** An estimate of the disk space that is kept, for one replica. */
  bytes: natural(),
};

const undoable = structOf({
  ...common,
  /** Its undo has begun, so the entry does not expire and is not given up. */
  isApplying: optional(flag),
  /** Of an undo that copies a newer topic: its messages, and why the undo is held up or has stopped. */
  progress: optional(structOf({ copied: natural(), total: natural(), waitsFor: optional(anyString) })),
});
const givenUp = structOf({ ...common, /** Why the broker needed the room. */ reason: anyString });
/** An entry that the broker has given up before its time. It is listed until it would have expired. */
export interface GivenUpUndo extends TypeOf<typeof givenUp> {}
/** A deletion, purge, reset or shortened retention that can be taken back. */
export interface Undoable extends TypeOf<typeof undoable> {}

export const undoCalls = {
  undo: destructiveCall({
    kind: 23,
    effect: byAction({ offer: 'read', list: 'read', apply: 'change', forget: 'destroy' }),
    needsMetadata: true,
    // The handler checks the rights that each entry needs.
    needs: loginOnly,
    audited: (r, { reply }) => ({
      subject: ['undo', r.id ?? []],
      outcome: reply?.entries[0] && { command: `${reply.entries[0].action} ${reply.entries[0].subject}` },
    }),
    large: (r) => r.action === 'list' && r.id === undefined,
    request: {
      /** With `offer`, the client of 0.6.0 gets an id for its next command, or none if the cluster keeps nothing. */
      action: oneOf('offer', 'list', 'apply', 'forget'),
      /** Needed by `apply` and `forget`. With `list`, it selects one entry. */
      id: optional(undoId),
    },
    reply: {
      /** The present value of `undo.keepMs`. */
      keepMs: natural(),
      /** Newest first. For `apply` and `forget`, the one entry as it was. */
      entries: list<Undoable>(undoable, 10_000),
      /** The entries that were given up early, newest first. */
      givenUp: optional(list<GivenUpUndo>(givenUp, 10_000)),
      offered: optional(anyString),
    },
  }),
};
