/**
 * Finds messages by key, id and time, and maintains the key indexes of this node's replicas. It reads them like a
 * consumer, so indexing never delays an append. Kind `lookup`, started on demand.
 * Lives on: shard `key % shards`. View: the searches and index updates in progress, and the size of its cache.
 */

import type { Actor, Address, Context, Message } from '../../runtime/actor.ts';
import type { Crc32c } from '../../src/base/crc.ts';
import { failed, ok, type Result } from '../../src/model/faults.ts';
import type { PartitionId } from '../../src/model/ids.ts';
import type { ReplyOf } from '../../src/requests/request.ts';
import { BrokerClient } from '../delivery/broker-client.ts';
import { catching, runTask, type Task } from '../messaging/task.ts';
import type { WithServices } from '../requests/request-context.ts';
import type { LookupResponse, Search, UpdateIndex } from './contract.ts';
import { IndexCache } from './index-cache.ts';
import { updateIndex } from './indexing.ts';
import { LatestSearch } from './latest-search.ts';
import { LocalReplica, LookupFailure } from './local-replica.ts';
import { findMarkers } from './marker-search.ts';
import { PartitionSearch } from './search.ts';

type Incoming = Search & { readonly from: Address };

const RUNNING_SEARCHES_MAX = 4;
const QUEUED_SEARCHES_MAX = 1_024;
const CACHE_AGE_MS = 1_000;

export const makeLookup = (context: Context, _key: string, init: WithServices): Actor => new Lookup(context, init);

class Lookup implements Actor {
  readonly #context: Context;
  readonly #client: BrokerClient;
  readonly #crc32c: Crc32c;
  readonly #cache: IndexCache;
  readonly #searches: Incoming[] = [];
  readonly #updates = new Map<PartitionId, UpdateIndex>();
  #runningSearches = 0;
  #isUpdating = false;
  #isAging = false;

  constructor(context: Context, init: WithServices) {
    this.#context = context;
    this.#client = new BrokerClient(context, init);
    this.#crc32c = init.requests.crc32c;
    this.#cache = new IndexCache(init.requests.watchBudget);
  }

  receive(message: Message, from: Address): void {
    if (message.type === 'search') this.#admit({ ...(message as Search), from });
    else if (message.type === 'updateIndex') this.#queueUpdate(message as UpdateIndex);
    else if (message.type === 'drain') this.#context.stop();
    else this.#client.receive(message);
  }

  afterTurn(): void {
    for (const search of this.#searches.splice(0, RUNNING_SEARCHES_MAX - this.#runningSearches)) this.#search(search);
    const [update] = this.#updates.values();
    if (update !== undefined && !this.#isUpdating) this.#update(update);
    if (this.#cache.bytes > 0 && !this.#isAging) this.#ageCacheSoon();
    this.#client.afterTurn();
  }

  stopped(): void {
    this.#cache.clear();
  }

  inspect(): unknown {
    const searches = this.#runningSearches + this.#searches.length;
    return { searches, queuedUpdates: this.#updates.size, cachedBytes: this.#cache.bytes };
  }

  #admit(search: Incoming): void {
    if (this.#searches.length < QUEUED_SEARCHES_MAX) this.#searches.push(search);
    else this.#respond(search, failed('OVERLOADED', 'too many lookups are waiting'));
  }

  #search(incoming: Incoming): void {
    const { log, ask, indexed } = incoming;
    const Kind = ask.latest === undefined ? PartitionSearch : LatestSearch;
    const replica = this.#replicaOf(log);
    const onGap = (begin: number): void => this.#queueUpdate({ type: 'updateIndex', log, begin, action: 'extend' });
    const search = { replica, cache: this.#cache, crc32c: this.#crc32c, indexed, onGap };
    this.#runningSearches++;
    run(ask.markers ? findMarkers(search, ask) : new Kind(search, ask).run(), (reply) => {
      this.#runningSearches--;
      this.#context.count('lookup_read_bytes', replica.readBytes);
      this.#respond(incoming, reply);
    });
  }

  #replicaOf(log: PartitionId): LocalReplica {
    return new LocalReplica(this.#client, log, () => this.#cache.noteChange(log));
  }

  #ageCacheSoon(): void {
    this.#isAging = true;
    this.#client.after(CACHE_AGE_MS, () => {
      this.#isAging = false;
      this.#cache.age();
    });
  }

  #respond({ from, request }: Incoming, reply: Result<ReplyOf<'findMessages'>>): void {
    this.#context.reply<LookupResponse>(
      from,
      reply.ok ? { type: 'searched', request, reply: reply.value } : { type: 'refused', request, fault: reply.fault },
    );
  }

  #queueUpdate(update: UpdateIndex): void {
    const queued = this.#updates.get(update.log) ?? update;
    const { action } = update.action === 'extend' ? queued : update;
    this.#updates.set(update.log, { ...update, action, begin: Math.max(update.begin, queued.begin) });
  }

  /** A failed update is repeated after the partition's next change or lookup. */
  #update(update: UpdateIndex): void {
    this.#updates.delete(update.log);
    if (update.action !== 'extend') this.#cache.forget(update.log);
    this.#isUpdating = true;
    run(updateIndex(this.#replicaOf(update.log), update), (hasMore) => {
      this.#isUpdating = false;
      if (!hasMore.ok)
        this.#context.log.debug({ partition: update.log }, `key indexing failed: ${hasMore.fault.message}`);
      else if (hasMore.value) this.#queueUpdate({ ...update, action: 'extend' });
    });
  }
}

function run<T>(task: Task<T>, done: (result: Result<T>) => void): void {
  runTask(catching(LookupFailure, task), (outcome) =>
    done(outcome instanceof LookupFailure ? { ok: false, fault: outcome.fault } : ok(outcome)),
  );
}
