/** The calls that send direct replies, and take them from a mailbox. `name` is the reply topic, which need not exist. */
import { REPLIES_MAX } from '../../model/replies.ts';
import { call, ROUTINE } from '../call.ts';
import { onTopic } from '../needs.ts';
import { waitMs } from '../shapes/common.ts';
import { copied, messageBytes, withMessages } from '../shapes/messages.ts';
import { list, nameOf, natural, structOf, text } from '../shapes/shape.ts';

const messages = list(structOf({}), REPLIES_MAX);
const mailbox = text(32, 32);

export const replyCalls = {
  /** `receipt` is that of the previous response, or 0. It acknowledges that response's replies. */
  takeReplies: call({
    kind: 27,
    effect: 'read',
    needs: onTopic('read'),
    rechecked: true,
    needsMetadata: true,
    fetches: messageBytes,
    request: { name: nameOf('topic'), secret: text(16, 256), receipt: natural(), waitMs },
    reply: withMessages('messages', messages, { mailbox, receipt: natural() }),
  }),
  sendReplies: call({
    kind: 28,
    ...ROUTINE,
    needs: onTopic('write'),
    needsMetadata: true,
    produces: messageBytes,
    request: copied(withMessages('messages', messages, { name: nameOf('topic'), mailbox })),
    reply: {},
  }),
};
