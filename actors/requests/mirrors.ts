/** Forwards the administration of mirrors to the node that manages them. */
import { runAsOf } from '../../src/core/access/indirect.ts';
import { MIRROR_DOCUMENTS } from '../../src/model/mirror/link.ts';
import type { RequestOf } from '../../src/requests/request.ts';
import { leaderAddress } from '../messaging/leaders.ts';
import { MIRRORS_HOME, type MirrorsRequest, type MirrorsResponse, mirrorsAddress } from '../mirror/contract.ts';
import { type Done, NO_HOLDS, type RequestContext, refuse } from './request-context.ts';

/** The actor answers within 3 s, if only with its progress. */
const RESPONSE_MS_MAX = 10_000;

export function mirrorCall(context: RequestContext, ask: RequestOf<'mirror'>, done: Done): void {
  const { metadata, actor, security } = context;
  const runAs = runAsOf(security, context.principal?.());
  if (ask.action === 'list' && metadata.documents.list(MIRROR_DOCUMENTS).length === 0)
    done({ call: 'mirror', result: '[]' }, NO_HOLDS);
  else
    actor.ask<MirrorsRequest, MirrorsResponse>(
      leaderAddress(metadata, MIRRORS_HOME, mirrorsAddress),
      { type: 'mirror', ask, runAs },
      (response) => (response.type === 'refused' ? refuse(done, response.fault) : done(response.reply, NO_HOLDS)),
      context.monotonic() + RESPONSE_MS_MAX,
    );
}
