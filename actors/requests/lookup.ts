/** Routes `findMessages` to the node that leads the partition. */

import type { RequestOf } from '../../src/requests/request.ts';
import { type LookupRequest, type LookupResponse, lookupAddress } from '../lookup/contract.ts';
import { leaderAddress } from '../messaging/leaders.ts';
import { type Done, NO_HOLDS, RESPONSE_MS_MAX, type RequestContext, refuse } from './request-context.ts';

export function findMessages(context: RequestContext, ask: RequestOf<'findMessages'>, done: Done): void {
  context.topics.locate(ask, (log) => {
    if (!log.ok) return refuse(done, log.fault);
    const indexed = context.topics.known(ask.topic)?.settings.keyIndex === true;
    context.actor.ask<LookupRequest, LookupResponse>(
      leaderAddress(context.metadata, log.value, lookupAddress),
      { type: 'search', log: log.value, indexed, ask },
      (response) => (response.type === 'refused' ? refuse(done, response.fault) : done(response.reply, NO_HOLDS)),
      context.monotonic() + RESPONSE_MS_MAX,
    );
  });
}
