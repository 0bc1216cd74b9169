/**
 * Keeps the share sessions of Kafka consumers, whose connections may be on different shards. Kind `share-sessions`,
 * keyed like the group coordinators, started on demand. After a crash, the members open new sessions.
 * Lives on: shard `key % shards`. View: the sessions of its groups on this node.
 */
import type { Actor, Context, Down } from '../../runtime/actor.ts';
import { ShareSessions } from '../../src/core/group/share-sessions.ts';
import type { HeapBudget } from '../../src/model/budgets/heap-account.ts';
import type { ShareSessionRequest, ShareSessionResponse } from './contract.ts';

type Inbox = ShareSessionRequest | Down;

export function makeShareSessions(
  context: Context<Inbox>,
  _key: string,
  init: { readonly requests: { readonly heapBudget: HeapBudget } },
): Actor<Inbox> {
  const sessions = new ShareSessions(context.now() * 1_000, init.requests.heapBudget);
  const watched = new Set<string>();
  return {
    receive(message, from) {
      if (message.type === 'down') {
        watched.delete(message.address.name);
        sessions.disconnected(message.address.name);
        return;
      }
      const full = sessions.admit(message.step, message.allowance);
      if (full !== null) {
        const refusal = { type: 'refused', request: message.request, fault: full };
        context.reply(from, refusal);
        return;
      }
      const outcome = sessions.step(message.step, from.name, message.allowance?.user);
      if (sessions.holds(from.name) && !watched.has(from.name)) {
        watched.add(from.name);
        context.watch(from);
      }
      const response: ShareSessionResponse = { type: 'shareSessionStepped', request: message.request, outcome };
      context.reply(from, response);
    },
    stopped: () => sessions.clear(),
    inspect: () => ({ sessions: sessions.size }),
  };
}
