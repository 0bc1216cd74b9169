/** The call that lists, applies and forgets the entries of what can be undone. */

import { UNDO_ACTIONS, type Undoable } from '../../../requests/undo.ts';
import { define } from '../call.ts';
import { anyString, flag, list, natural, oneOf, optional, struct, text } from '../shape.ts';
import { impact } from './dependents.ts';

/** The field `undo` of an operator's request: the id that its entry is to get. */
export const undoId = text(1, 64);

const undoable = struct<Undoable>({
  id: anyString,
  action: anyString,
  subject: anyString,
  at: natural(),
  until: natural(),
  user: optional(anyString),
  messages: natural(),
  bytes: natural(),
  isApplying: optional(flag),
});

export const undoCalls = {
  undo: define(
    'undo',
    23,
    { action: oneOf(...UNDO_ACTIONS), id: optional(undoId), validateOnly: optional(flag) },
    { keepMs: natural(), entries: list(undoable, 10_000), offered: optional(anyString), impact: optional(impact) },
  ),
};
