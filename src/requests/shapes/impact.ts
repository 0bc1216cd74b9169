/** The fields that all destructive calls have. */
import { CONSUMER_KINDS, type Effect, type Impact, SEEN_CHARS_MAX } from '../../model/operations/impact.ts';
import { validateOnly } from './common.ts';
import { anyString, flag, internal, list, natural, oneOf, optional, struct, structOf, text } from './shape.ts';

export const ENTRIES_MAX = 10_000;

export const undoId = text(1, 64);
export const consumer = { kind: oneOf(...CONSUMER_KINDS), name: anyString, consumers: optional(natural()) };
export const notes = list(anyString, ENTRIES_MAX);
export const impact = struct<Impact>({
  deleted: natural(),
  effects: list(struct<Effect>({ ...consumer, dropped: natural(), repeated: natural() }), ENTRIES_MAX),
  notes,
  undo: optional(structOf({ id: anyString, until: natural() })),
});

export const destructiveRequest = {
  validateOnly,
  /** The id of the undo entry, which the requests of one command share. By default the broker chooses one. */
  undo: optional(undoId),
  /** From the reply to a dry run. The request then drops no more than that has shown. */
  seen: optional(text(1, SEEN_CHARS_MAX)),
  /** Keeps nothing for an undo. Without it, a request is refused if the broker has no room to keep what it removes. */
  final: optional(flag),
  /** Set by a protocol for the normal work of an application, which is neither counted nor kept. */
  isRoutine: internal<true>(),
};

export const destructiveReply = { impact: optional(impact), seen: optional(anyString) };
