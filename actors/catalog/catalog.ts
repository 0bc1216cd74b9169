/**
 * Keeps cluster metadata (topics, settings, quotas, producer ids) in a state log and publishes committed changes to
 * every shard's metadata cache. A change is acknowledged once all caches have applied it. Kind `catalog`, started with
 * the node.
 * Lives on: shard 0, beside its log (partition 0). View: the cluster.
 */

import type { Actor, Address, Context, Down, Drain } from '../../runtime/actor.ts';
import { Catalog } from '../../src/core/catalog/catalog.ts';
import type { TopicDefaults } from '../../src/core/catalog/decide.ts';
import { checkMetadataRoom, makeRoom } from '../../src/core/catalog/metadata-room.ts';
import { type CatalogRecord, decodeCatalogRecord, erasesHistory } from '../../src/core/catalog/record.ts';
import type { HeapAccount } from '../../src/model/budgets/heap-account.ts';
import { type Fault, fault } from '../../src/model/faults.ts';
import { CATALOG_PARTITION, type PartitionId } from '../../src/model/ids.ts';
import type { NodeSettings } from '../../src/model/metadata/live-settings.ts';
import type { Continuation } from '../messaging/continuation.ts';
import type { MetadataChanged } from '../metadata-cache/contract.ts';
import { StateLog, type StateLogMessage, type StateLogWake, type StateMachine } from '../state/log.ts';
import type { StateCodec } from '../state/record.ts';
import type { CatalogRequest, CatalogResponse } from './contract.ts';
import { setOrphansAside } from './orphaned-directories.ts';
import { Publisher } from './publisher.ts';
import {
  answerQuery,
  type ClientRequest,
  decideMutation,
  isQuery,
  isValidateOnly,
  logGivenUp,
  type Mutation,
  stageRecord,
} from './requests.ts';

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
  readonly settings?: NodeSettings;
  readonly heap: HeapAccount;
  /** The live setting `cluster.autoRebalance`. */
  readonly autoRebalance?: boolean;
}

/** Maximum number of requests queued while the log is replayed. */
const QUEUED_MAX = 10_000;

export function makeCatalog(context: Context<Inbox>, _key: string, init: CatalogInit): Actor<Inbox> {
  return new CatalogActor(context, init);
}

class CatalogActor implements Actor<Inbox>, StateMachine<CatalogRecord> {
  readonly owner = 'catalog';
  readonly #context: Context<Inbox>;
  readonly #defaults: TopicDefaults;
  readonly #settings: NodeSettings | undefined;
  readonly #heap: HeapAccount;
  readonly #log: StateLog<CatalogRecord>;
  readonly #publisher: Publisher;
  #catalog = new Catalog();
  #queued: { readonly message: ClientRequest; readonly from: Address }[] = [];
  /** Partitions on disk that the catalog does not list. Null until the scan finishes; nothing is served before then. */
  #orphans: readonly PartitionId[] | null = null;
  #draining = false;

  constructor(context: Context<Inbox>, init: CatalogInit) {
    this.#context = context;
    this.#defaults = init.defaults;
    this.#settings = init.settings;
    this.#heap = init.heap;
    this.#publisher = new Publisher(context, (shard) => ({ type: 'push', shard }));
    this.#log = new StateLog(context, CATALOG_PARTITION, this, init.codec);
    this.#log.start();
  }

  receive(message: Inbox, from: Address): void {
    if (!this.#log.receive(message, from))
      this.#handle(message as Exclude<Inbox, StateLogWake | MetadataChanged>, from);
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
    this.#catalog.skipOrphans(this.#orphans ?? []);
    if (this.#log.loaded) {
      // The waiting requests are decided before the metadata cache has applied the stored settings.
      for (const problem of this.#settings?.follow(this.#catalog.shared.documents) ?? [])
        this.#context.log.warn({ problem }, 'a cluster setting cannot apply on this node');
      this.#publisher.begin(this.#catalog.storedTopics(), this.#catalog.nextPartition, this.#catalog.shared.snapshot());
    }
    for (const { message, from } of this.#queued.splice(0)) this.#decide(message, from);
  }

  // ---- requests

  #handle(message: Exclude<Inbox, StateLogWake | MetadataChanged>, from: Address): void {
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
      default:
        this.#admit(message, from);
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
    else if (isQuery(message)) this.#respond(from, answerQuery(this.#catalog, message, this.#context.monotonic()));
    else this.#mutate(message, from);
  }

  #mutate(message: Mutation, from: Address): void {
    if (message.type === 'cluster' || message.type === 'describeQuorum') {
      this.#refuse(
        message,
        from,
        fault('INVALID_REQUEST', 'this node is standalone; a cluster is started with --cluster-join'),
      );
      return;
    }
    const replicas = 'settings' in message ? (message.settings.replicas ?? 1) : 1;
    const room = this.#heap.nodeRoom;
    const decision = decideMutation(this.#catalog, message, this.#defaults, this.#context.now(), room);
    const { refusal } = this.#log;
    const allowance = 'allowance' in message ? message.allowance : undefined;
    const fitted = makeRoom(this.#catalog, decision.ok ? decision.value.records : [], (records) =>
      checkMetadataRoom(this.#catalog, records, room, allowance),
    );
    if (!decision.ok) this.#refuse(message, from, decision.fault);
    else if (!fitted.ok) this.#refuse(message, from, this.#heap.budgets.metadata.refused(fitted.fault));
    else if (replicas > 1)
      this.#refuse(
        message,
        from,
        fault('INVALID_REPLICATION_FACTOR', `replicas is ${replicas}, but this node is standalone`),
      );
    else if (isValidateOnly(message)) this.#respond(from, decision.value.response());
    else if (refusal !== null && decision.value.records.length > 0) this.#refuse(message, from, refusal);
    else {
      logGivenUp(this.#context, fitted.value);
      const staged = fitted.value.records.map((record) =>
        stageRecord(this.#catalog, record, () => this.#log.propose(record)),
      );
      const response = decision.value.response();
      this.#log.whenCommitted((failure) => {
        if (failure !== null) {
          this.#refuse(message, from, failure);
          return;
        }
        if (decision.value.records.some(erasesHistory)) this.#log.eraseHistory();
        for (const publish of staged) publish(this.#publisher);
        this.#publisher.whenApplied(() => this.#respond(from, response));
      });
    }
  }

  #refuse(message: ClientRequest, from: Address, reason: Fault): void {
    this.#respond(from, { type: 'refused', request: message.request, fault: reason });
  }

  #respond(to: Address, response: CatalogResponse): void {
    this.#context.reply(to, response);
  }
}
