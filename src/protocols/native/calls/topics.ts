/** topics: lists all topics, or those with given ids. */
import type { TopicId } from '../../../model/ids.ts';
import { NAMES_PER_REQUEST_MAX } from '../../../model/limits.ts';
import type { TopicsReply, TopicsRequest } from '../../../requests/request.ts';
import { type Call, plain } from '../call.ts';
import { topic } from '../common-shapes.ts';
import { list, natural, optional, struct } from '../shape.ts';

export const topics: Call<'topics'> = {
  kind: 5,
  request: plain<'topics', TopicsRequest>(
    'topics',
    struct<Pick<TopicsRequest, 'ids'>>({ ids: optional(list(natural<TopicId>(), NAMES_PER_REQUEST_MAX)) }),
  ),
  reply: plain<'topics', TopicsReply>('topics', struct({ topics: list(topic, Number.MAX_SAFE_INTEGER) })),
};
