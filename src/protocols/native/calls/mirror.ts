/** mirror: lists and manages mirrors. */
import { KIB } from '../../../model/limits.ts';
import { MIRROR_ACTIONS } from '../../../model/mirror/spec.ts';
import { plainCall } from '../plain-call.ts';
import { anyString, oneOf, optional, text } from '../shape.ts';

export const mirror = plainCall(
  'mirror',
  104,
  { action: oneOf(...MIRROR_ACTIONS), name: text(0, 255), options: text(2, 256 * KIB), job: optional(text(1, 64)) },
  { result: optional(anyString), progress: optional(anyString), job: optional(anyString) },
);
