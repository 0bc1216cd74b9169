/** prepareMessage, resolveMessage and claimChecks. */

import type { MessageContent } from '../../../model/message.ts';
import { SCHEDULED_PER_REQUEST_MAX } from '../../../model/schedule.ts';
import type { CheckBack } from '../../../requests/half-messages.ts';
import type { Call } from '../call.ts';
import { groupName, partitionFields } from '../common-shapes.ts';
import { packContents, withContents, withoutContent } from '../message-list.ts';
import { plainCall, plainFields } from '../plain-call.ts';
import { flag, list, natural, optional, struct, text } from '../shape.ts';
import { withBatch } from './scheduling.ts';

type CheckFields = Omit<CheckBack, keyof MessageContent>;

const messageId = { ...partitionFields, id: natural() };
const claimed = struct<{ checks: readonly CheckFields[] }>({
  checks: list(struct<CheckFields>({ ...messageId, attempt: natural() }), SCHEDULED_PER_REQUEST_MAX),
});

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
  reply: {
    write: ({ checks }) => ({ fields: { checks: checks.map(withoutContent) }, raw: [packContents(checks)] }),
    read(fields, raw, context) {
      const value = claimed.read(fields, context);
      const checks = value && withContents(value.checks, raw, context);
      return checks && { call: 'claimChecks', checks };
    },
  },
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
