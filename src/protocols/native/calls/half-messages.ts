/** prepareMessage, resolveMessage and claimChecks. */

import type { MessageContent } from '../../../model/message.ts';
import { SCHEDULED_PER_REQUEST_MAX } from '../../../model/schedule.ts';
import type { CheckBack } from '../../../requests/half-messages.ts';
import type { Call } from '../call.ts';
import { groupName, partitionFields } from '../common-shapes.ts';
import { withMessages } from '../message-list.ts';
import { plainCall, plainFields } from '../plain-call.ts';
import { flag, list, natural, optional, struct, text } from '../shape.ts';
import { withBatch } from './scheduling.ts';

type CheckFields = Omit<CheckBack, keyof MessageContent>;

const messageId = { ...partitionFields, id: natural() };
const checks = list(struct<CheckFields>({ ...messageId, attempt: natural() }), SCHEDULED_PER_REQUEST_MAX);

const prepareMessage: Call<'prepareMessage'> = {
  kind: 110,
  request: withBatch('prepareMessage', {
    ...partitionFields,
    group: groupName,
    checkAfterMs: optional(natural()),
    token: optional(text(1, 64)),
  }),
  reply: plainFields('prepareMessage', { id: natural() }),
};

const claimChecks: Call<'claimChecks'> = {
  kind: 112,
  request: plainFields('claimChecks', { group: groupName }),
  reply: withMessages('claimChecks', 'checks', checks, {}),
};

export const halfMessageCalls = {
  prepareMessage,
  resolveMessage: plainCall(
    'resolveMessage',
    111,
    { ...messageId, group: groupName, commit: flag },
    { committed: flag },
  ),
  claimChecks,
};
