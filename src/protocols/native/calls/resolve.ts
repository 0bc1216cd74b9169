/** resolve: looks up topics by name, creating missing ones if requested and allowed. */
import type { Fault } from '../../../model/faults.ts';
import { NAMES_PER_REQUEST_MAX } from '../../../model/limits.ts';
import type { ResolveReply, ResolveRequest } from '../../../requests/request.ts';
import { type Call, plain } from '../call.ts';
import { topicName, topicResponse } from '../common-shapes.ts';
import { anyString, byField, faultShape, flag, list, struct } from '../shape.ts';

const missing = struct<{ readonly name: string; readonly fault: Fault }>({ name: anyString, fault: faultShape });

export const resolve: Call<'resolve'> = {
  kind: 4,
  request: plain<'resolve', ResolveRequest>(
    'resolve',
    struct({ names: list(topicName, NAMES_PER_REQUEST_MAX), create: flag }),
  ),
  reply: plain<'resolve', ResolveReply>(
    'resolve',
    struct({ topics: list(byField('fault', missing, topicResponse), NAMES_PER_REQUEST_MAX) }),
  ),
};
