/**
 * Keeps cluster metadata (topics, settings, quotas, producer ids) in a state log and publishes committed changes to
 * every shard's metadata cache. A change is acknowledged once all caches have applied it. Kind `catalog`, started with
 * the node.
 * Lives on: shard 0, beside its log (partition 0). View: the cluster.
 */

import type { Actor, Address, Context, Down, Drain } from '../runtime/actor.ts';
import { Catalog } from '../src/catalog/catalog.ts';
import {
  decideChange,
  decideDefaults,
  decideProducers,
  decideQuota,
  PRODUCER_BLOCK,
  type TopicDefaults,
} from '../src/catalog/decide.ts';
import { type CatalogRecord, decodeCatalogRecord } from '../src/catalog/record.ts';
import { unreachable } from '../src/model/assert.ts';
import { type Fault, fault, type Result } from '../src/model/faults.ts';
import { CATALOG_PARTITION, id, type PartitionId } from '../src/model/ids.ts';
import type { CatalogAnswer, CatalogRequest } from './catalog/contract.ts';
import { setOrphansAside } from './catalog/orphaned-directories.ts';
import { Publisher } from './catalog/publisher.ts';
import type { Continuation } from './continuation.ts';
import { StateLog, type StateLogMessage, type StateMachine } from './state/log.ts';
import type { StateCodec } from './state/record.ts';

type ClientRequest = Exclude<CatalogRequest, { readonly type: 'subscribe' | 'applied' }>;
type Change = Extract<ClientRequest, { readonly type: 'create' | 'alter' | 'remove' }>;
/** `push`: retry sending to a metadata cache whose mailbox was full. */
type Inbox =
  | CatalogRequest
  | StateLogMessage
  | Down
  | Drain
  | Continuation
  | { readonly type: 'push'; readonly shard: number };

export interface CatalogInit {
  readonly codec: StateCodec;
  readonly defaults: TopicDefaults;
}

/** Maximum number of requests queued while the log is replayed. */
const QUEUED_MAX = 10_000;

export function makeCatalog(context: Context<Inbox>, _key: string, init: unknown): Actor<Inbox> {
  return new CatalogActor(context, init as CatalogInit);
}

class CatalogActor implements Actor<Inbox>, StateMachine<CatalogRecord> {
  readonly #context: Context<Inbox>;
  readonly #defaults: TopicDefaults;
  readonly #log: StateLog<CatalogRecord>;
  readonly #publisher: Publisher;
  #catalog = new Catalog();
  #queued: { readonly message: ClientRequest; readonly from: Address }[] = [];
  #requests = 0;
  /** Partitions on disk that the catalog does not list. Null until the scan finishes; nothing is served before then. */
  #orphans: readonly PartitionId[] | null = null;
  #draining = false;

  constructor(context: Context<Inbox>, init: CatalogInit) {
    this.#context = context;
    this.#defaults = init.defaults;
    this.#publisher = new Publisher(context, (shard) => ({ type: 'push', shard }));
    this.#log = new StateLog(context, CATALOG_PARTITION, this, init.codec, () => ++this.#requests);
    this.#log.start();
  }

  receive(message: Inbox, from: Address): void {
    if (!this.#log.receive(message, from)) this.#handle(message as Exclude<Inbox, StateLogMessage> | Down, from);
    this.#log.flush();
    if (this.#draining && this.#log.idle && this.#publisher.idle) this.#context.stop();
  }

  inspect(): unknown {
    return { topics: this.#catalog.topicCount, partitions: this.#catalog.partitionCount };
  }

  // ---- StateMachine

  reset(): void {
    this.#catalog = new Catalog();
  }

  apply(record: CatalogRecord): void {
    this.#catalog.apply(record);
  }

  decode(value: unknown): CatalogRecord | null {
    return decodeCatalogRecord(value);
  }

  snapshot(): Iterable<CatalogRecord> {
    return this.#catalog.snapshot();
  }

  loaded(): void {
    if (this.#orphans !== null || this.#log.failure !== null) this.#open();
    else
      setOrphansAside(this.#context, this.#catalog.nextPartition, (orphans) => {
        this.#orphans = orphans;
        if (this.#servable) this.#open();
      });
  }

  #open(): void {
    this.#catalog.passOver(this.#orphans ?? []);
    if (this.#log.loaded) this.#publisher.begin(this.#catalog.topics(), this.#catalog.nextPartition);
    for (const { message, from } of this.#queued.splice(0)) this.#decide(message, from);
  }

  // ---- requests

  #handle(message: Exclude<Inbox, StateLogMessage> | Down, from: Address): void {
    switch (message.type) {
      case 'subscribe':
        this.#publisher.subscribe(message.shard, from);
        break;
      case 'applied':
        this.#publisher.applied(from, message.version);
        break;
      case 'down':
        this.#publisher.down(message.address);
        break;
      case 'push':
        this.#publisher.push(message.shard);
        break;
      case 'drain':
        this.#draining = true;
        break;
      case 'resume':
        message.run();
        break;
      case 'create':
      case 'alter':
      case 'remove':
      case 'producer':
      case 'limits':
      case 'charge':
      case 'quotas':
      case 'alterQuota':
      case 'defaults':
      case 'alterDefaults':
        this.#admit(message, from);
        break;
      default:
        unreachable(message);
    }
  }

  /** Also true if the log has failed, because requests can then be rejected with that failure. */
  get #servable(): boolean {
    return (this.#orphans !== null && this.#log.loaded) || this.#log.failure !== null;
  }

  #admit(message: ClientRequest, from: Address): void {
    if (this.#draining) this.#refuse(message, from, fault('SHUTTING_DOWN', 'the node is stopping'));
    else if (this.#servable && !this.#log.overloaded) this.#decide(message, from);
    else if (!this.#servable && this.#queued.length < QUEUED_MAX) this.#queued.push({ message, from });
    else this.#refuse(message, from, fault('OVERLOADED', 'too many catalog requests are pending'));
  }

  #decide(message: ClientRequest, from: Address): void {
    const failure = this.#log.failure;
    if (failure !== null) this.#refuse(message, from, failure);
    else this.#serve(message, from);
  }

  #serve(message: ClientRequest, from: Address): void {
    const { quotas } = this.#catalog;
    const { request } = message;
    switch (message.type) {
      case 'producer':
        this.#allocate(message, from);
        break;
      case 'limits': {
        const { client } = message;
        const [produce, fetch] = [quotas.rateOf(client, 'produce'), quotas.rateOf(client, 'fetch')];
        const limits = { produce, fetch, request: quotas.rateOf(client, 'request') };
        this.#respond(from, { type: 'limits', request, limits });
        break;
      }
      case 'charge': {
        const throttleMs = quotas.charge(message.client, message.kind, message.amount, this.#context.monotonic());
        this.#respond(from, { type: 'charged', request, throttleMs });
        break;
      }
      case 'quotas':
        this.#respond(from, { type: 'quotas', request, quotas: [...quotas.all()] });
        break;
      case 'alterQuota':
        this.#alter(message, from, decideQuota(this.#catalog, message.change), () => ({
          type: 'quotas',
          request,
          quotas: [],
        }));
        break;
      case 'defaults':
        this.#respond(from, { type: 'defaults', request, altered: this.#catalog.defaults });
        break;
      case 'alterDefaults':
        this.#alterDefaults(message, from);
        break;
      default:
        this.#change(message, from);
    }
  }

  /** Responds once every metadata cache has the topics that inherit the new defaults. */
  #alterDefaults(message: Extract<ClientRequest, { readonly type: 'alterDefaults' }>, from: Address): void {
    const before = new Set(this.#catalog.topics());
    const decision = decideDefaults(this.#catalog, message.change, this.#defaults);
    const { request } = message;
    const response = () => ({ type: 'defaults', request, altered: this.#catalog.defaults }) as const;
    this.#alter(message, from, decision, response, () => {
      const inheriting = [...this.#catalog.topics()].filter((topic) => !before.has(topic));
      const { nextPartition } = this.#catalog;
      return () => this.#publisher.publishAll(inheriting, nextPartition);
    });
  }

  /**
   * Commits a quota or defaults change as one record.
   * @param applied runs after the record is applied; the function it returns runs after the commit.
   */
  #alter(
    message: Extract<ClientRequest, { readonly type: 'alterQuota' | 'alterDefaults' }>,
    from: Address,
    decision: Result<CatalogRecord>,
    response: () => CatalogAnswer,
    applied: () => () => void = () => () => {},
  ): void {
    if (!decision.ok) this.#refuse(message, from, decision.fault);
    else if (message.validateOnly) this.#respond(from, response());
    else if (this.#propose([decision.value], message, from)) {
      const publish = applied();
      this.#log.whenCommitted((refused) => {
        if (refused !== null) {
          this.#refuse(message, from, refused);
          return;
        }
        publish();
        this.#publisher.whenApplied(() => this.#respond(from, response()));
      });
    }
  }

  #change(message: Change, from: Address): void {
    const decision = decideChange(this.#catalog, message, this.#defaults, this.#context.now());
    if (!decision.ok) {
      this.#refuse(message, from, decision.fault);
      return;
    }
    const { records, topic } = decision.value;
    if (message.type !== 'remove' && message.validateOnly === true) {
      this.#respond(from, { type: 'changed', request: message.request, topic });
      return;
    }
    if (records.length > 0 && !this.#propose(records, message, from)) return;
    const nextPartition = this.#catalog.nextPartition;
    this.#log.whenCommitted((refused) => {
      if (refused !== null) {
        this.#refuse(message, from, refused);
        return;
      }
      if (records.length > 0)
        this.#publisher.publish(message.type === 'remove' ? 'gone' : 'change', topic, nextPartition);
      this.#publisher.whenApplied(() => {
        this.#respond(from, { type: 'changed', request: message.request, topic });
      });
    });
  }

  #allocate(message: ClientRequest, from: Address): void {
    if (this.#catalog.freeProducers === 0) {
      if (!this.#propose([decideProducers(this.#catalog, this.#context.now())], message, from)) return;
      this.#catalog.openProducers(PRODUCER_BLOCK);
    }
    const producerId = this.#catalog.takeProducer();
    this.#log.whenCommitted((refused) => {
      if (refused !== null) this.#refuse(message, from, refused);
      else this.#respond(from, { type: 'producer', request: message.request, producerId, epoch: id(0) });
    });
  }

  /** Rejects the request and returns false if the log is not accepting writes. */
  #propose(records: readonly CatalogRecord[], message: ClientRequest, from: Address): boolean {
    const refusal = this.#log.refusal;
    if (refusal !== null) this.#refuse(message, from, refusal);
    else for (const record of records) this.#log.propose(record);
    return refusal === null;
  }

  #refuse(message: ClientRequest, from: Address, reason: Fault): void {
    this.#respond(from, { type: 'refused', request: message.request, fault: reason });
  }

  #respond(to: Address, response: CatalogAnswer): void {
    this.#context.reply(to, response);
  }
}
