/** topics: lists all topics, or those with given ids. */
import type { TopicId } from '../../../model/ids.ts';
import { NAMES_PER_REQUEST_MAX } from '../../../model/limits.ts';
import { define } from '../call.ts';
import { topic } from '../common-shapes.ts';
import { list, natural, optional } from '../shape.ts';

export const topics = define(
  'topics',
  5,
  { ids: optional(list(natural<TopicId>(), NAMES_PER_REQUEST_MAX)) },
  { topics: list(topic, Number.MAX_SAFE_INTEGER) },
);
