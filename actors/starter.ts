/**
 * Keeps the queue coordinators and schedulers that are in use running on the leaders of their state logs, and the
 * actors of mirrors and of undo on every node. Kind `starter`, started with the node.
 * Lives on: shard 0. View: the actors that it watches.
 */
import type { Actor, Context, Down, Drain } from '../runtime/actor.ts';
import { MIRROR_DOCUMENTS } from '../src/model/mirror/link.ts';
import { givenUpEntries, undoEntries } from '../src/model/operations/undo.ts';
import { actorsInUse } from './delivery/in-use.ts';
import type { WithMetadata } from './messaging/leaders.ts';
import { type MetadataChanged, metadataCacheAddress } from './metadata-cache/contract.ts';
import { mirrorActors } from './mirror/contract.ts';
import { undoKeeperAddress } from './undo-keeper/contract.ts';

type Inbox = MetadataChanged | Down | Drain | { readonly type: 'retry'; readonly name: string };

const RETRY_MS = 250;

export function makeStarter(context: Context<Inbox>, _key: string, init: WithMetadata): Actor<Inbox> {
  const { metadata } = init;
  const cache = metadataCacheAddress(context.node, context.shard);
  const watched = new Set<string>();
  const watchAll = (): void => {
    if (!watched.has(cache.name)) {
      watched.add(cache.name);
      context.watch(cache);
      if (context.send(cache, { type: 'watchMetadata' }) === 'full')
        context.after(RETRY_MS, { type: 'retry', name: cache.name });
    }
    const owners = actorsInUse(metadata).flatMap(({ name, log }) => (metadata.leads(log) ? name : []));
    const mirrors = metadata.documents.list(MIRROR_DOCUMENTS).length > 0 ? mirrorActors(context.shards) : [];
    const entries = undoEntries(metadata.documents).size || givenUpEntries(metadata.documents).length;
    const keeper = entries > 0 ? [undoKeeperAddress(context.node).name] : [];
    for (const name of [...owners, ...mirrors, ...keeper]) {
      if (watched.has(name)) continue;
      watched.add(name);
      // Watching starts an on-demand actor.
      context.watch({ node: context.node, name, incarnation: 0 });
    }
  };
  watchAll();
  return {
    receive(message) {
      if (message.type === 'retry') watched.delete(message.name);
      if (message.type === 'drain') context.stop();
      else if (message.type === 'down') context.after(RETRY_MS, { type: 'retry', name: message.address.name });
      else watchAll();
    },
  };
}
