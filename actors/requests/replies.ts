/** Forwards the calls about direct replies to the node that holds the mailbox. */
import { sha256Hex } from '../../src/base/sha256.ts';
import { fault } from '../../src/model/faults.ts';
import { supports } from '../../src/model/features.ts';
import { topicTagOf } from '../../src/model/replies.ts';
import type { RequestOf } from '../../src/requests/request.ts';
import { askMailbox } from '../replies/contract.ts';
import { type Done, type Handler, NO_HOLDS, RESPONSE_MS_MAX, type RequestContext, refuse } from './request-context.ts';

/** A node of 0.6.0 refuses the calls with the same code. */
const UNSUPPORTED = fault('UNKNOWN_CALL', 'direct replies need the current release on every node');

export const replyCall: Handler<RequestOf<'takeReplies' | 'sendReplies'>> = (context, request, done) => {
  if (!supports(context.metadata.cluster, 'directReplies')) refuse(done, UNSUPPORTED);
  else if (request.call === 'takeReplies') take(context, request, done);
  else send(context, request, done);
};

function take(context: RequestContext, request: RequestOf<'takeReplies'>, done: Done): void {
  const { name: topic, secret, receipt, waitMs } = request;
  const mailbox = sha256Hex(secret).slice(0, 24) + topicTagOf(topic);
  const poll = { type: 'pollReplies', topic, mailbox, receipt, waitMs } as const;
  const number = askMailbox(context, mailbox, poll, waitMs + RESPONSE_MS_MAX, (response) => {
    context.longPolls.delete(number);
    if (response.type === 'refused') return refuse(done, response.fault);
    const messages = response.replies.map(({ value, headers }) => ({ key: null, value, headers }));
    done({ call: 'takeReplies', mailbox, receipt: response.receipt, messages }, NO_HOLDS);
  });
  context.longPolls.add(number);
}

function send(context: RequestContext, { name: topic, mailbox, messages }: RequestOf<'sendReplies'>, done: Done): void {
  const replies = messages.map(({ value, headers }) => ({ topic, mailbox, value, headers }));
  askMailbox(context, mailbox, { type: 'deliverReplies', replies }, RESPONSE_MS_MAX, (response) =>
    response.type === 'refused' ? refuse(done, response.fault) : done({ call: 'sendReplies' }, NO_HOLDS),
  );
}
