/** resolve: looks up topics by name, creating missing ones if requested and allowed. */
import type { Fault } from '../../../model/faults.ts';
import { NAMES_PER_REQUEST_MAX } from '../../../model/limits.ts';
import type { Topic } from '../../../model/topic.ts';
import { define } from '../call.ts';
import { topic, topicName } from '../common-shapes.ts';
import { anyString, byField, faultShape, flag, list, struct } from '../shape.ts';

const found = struct<{ readonly topic: Topic }>({ topic });
const missing = struct<{ readonly name: string; readonly fault: Fault }>({ name: anyString, fault: faultShape });

export const resolve = define<'resolve', 'ids' | 'internal'>(
  'resolve',
  4,
  { names: list(topicName, NAMES_PER_REQUEST_MAX), create: flag },
  { topics: list(byField('fault', missing, found), NAMES_PER_REQUEST_MAX) },
);
