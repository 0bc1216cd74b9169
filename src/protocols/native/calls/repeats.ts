/** repeat, removeRepeat and listRepeats. */

import type { PartitionIndex } from '../../../model/ids.ts';
import type { MessageContent } from '../../../model/message.ts';
import {
  REPEAT_EVERY_MS_MIN,
  REPEAT_MS_MAX,
  REPEAT_NAME_CHARS_MAX,
  REPEATS_PER_PAGE_MAX,
} from '../../../model/repeat.ts';
import type { RepeatReport } from '../../../requests/repeats.ts';
import type { Call } from '../call.ts';
import { partitionFields } from '../common-shapes.ts';
import { withMessages } from '../message-list.ts';
import { plainCall, plainFields } from '../plain-call.ts';
import { anyString, flag, integer, list, natural, optional, struct, text } from '../shape.ts';
import { withBatch } from './scheduling.ts';

type ReportFields = Omit<RepeatReport, keyof MessageContent>;

const { topic } = partitionFields;
const name = text(1, REPEAT_NAME_CHARS_MAX);
const definition = {
  name,
  partition: optional<PartitionIndex>(partitionFields.partition),
  cron: optional(text(1, 256)),
  timeZone: optional(text(1, 64)),
  everyMs: optional(integer(REPEAT_EVERY_MS_MIN, REPEAT_MS_MAX)),
  catchUpMs: integer(0, REPEAT_MS_MAX),
};
const report = struct<ReportFields>({
  ...definition,
  nextAt: natural(),
  ticks: natural(),
  refusal: optional(anyString),
});

const repeat: Call<'repeat'> = {
  kind: 65,
  request: withBatch('repeat', { topic, ...definition }),
  reply: plainFields('repeat', { nextAt: natural() }),
};

const listRepeats: Call<'listRepeats'> = {
  kind: 67,
  request: plainFields('listRepeats', { topic, after: optional(name) }),
  reply: withMessages('listRepeats', 'repeats', list(report, REPEATS_PER_PAGE_MAX), {}),
};

export const repeatCalls = {
  repeat,
  removeRepeat: plainCall('removeRepeat', 66, { topic, name, validateOnly: optional(flag) }, {}),
  listRepeats,
};
