/** findMessages: searches a partition. The response's raw bytes hold the keys, values and headers. */

import { FOUND_PER_REQUEST_MAX, QUERY_CHARS_MAX } from '../../../model/filter/query.ts';
import type { Offset } from '../../../model/ids.ts';
import type { MessageContent, PublishedMessage } from '../../../model/message.ts';
import type { FindMessagesReply } from '../../../requests/lookup.ts';
import type { Call } from '../call.ts';
import { partitionFields } from '../common-shapes.ts';
import { withMessages } from '../message-list.ts';
import { plainFields } from '../plain-call.ts';
import { flag, integer, list, natural, optional, struct, text } from '../shape.ts';

type Fields = Omit<PublishedMessage, keyof MessageContent>;

const term = optional(text(0, QUERY_CHARS_MAX));
const timestamp = integer(Number.MIN_SAFE_INTEGER, Number.MAX_SAFE_INTEGER);
const found = list(struct<Fields>({ ...partitionFields, offset: natural(), timestamp }), FOUND_PER_REQUEST_MAX);

export const findMessages: Call<'findMessages'> = {
  kind: 113,
  request: plainFields('findMessages', {
    ...partitionFields,
    key: term,
    messageId: term,
    since: optional(natural()),
    until: optional(natural()),
    offset: optional(natural()),
    countMax: integer(1, FOUND_PER_REQUEST_MAX),
    latest: optional(list(text(1, QUERY_CHARS_MAX), FOUND_PER_REQUEST_MAX)),
    firstIn: optional(list(list(natural(), 2), FOUND_PER_REQUEST_MAX)),
    markers: optional(flag),
  }),
  reply: withMessages<'messages', Omit<FindMessagesReply, 'hits'>>('findMessages', 'messages', found, {
    next: optional(natural<Offset>()),
    markers: optional(list(natural(), FOUND_PER_REQUEST_MAX)),
    answered: optional(natural()),
  }),
};
