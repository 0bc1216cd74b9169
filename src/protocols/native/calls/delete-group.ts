/** deleteGroup: deletes an empty group and its committed offsets. */

import { define } from '../call.ts';
import { anyGroupName } from '../common-shapes.ts';
import { anyString, flag, optional } from '../shape.ts';
import { undoId } from './undo.ts';

export const deleteGroup = define(
  'deleteGroup',
  17,
  { group: anyGroupName, validateOnly: optional(flag), undo: optional(undoId) },
  { group: anyString },
);
