/**
 * Dispatches one connection's decoded requests, except produce, to their handlers, for any protocol, and applies quotas
 * and memory budgets. Every request completes exactly once.
 */

import type { Address, Context, Down } from '../../runtime/actor.ts';
import type { AmqpOptions } from '../../src/model/amqp/options.ts';
import type { Crc32c } from '../../src/model/crc.ts';
import { fault } from '../../src/model/faults.ts';
import type { NodeSettings } from '../../src/model/live-settings.ts';
import { isAccessRequest } from '../../src/requests/access.ts';
import type { ControlRequest, FetchRequest, Reply } from '../../src/requests/request.ts';
import type { CatalogResponse } from '../catalog/contract.ts';
import type { CoordinatorResponse } from '../coordinator/contract.ts';
import type { HeapBudget } from '../heap-budget.ts';
import { metadataOf, type WithMetadata } from '../messaging/leaders.ts';
import { RequestTracker, type RequestTrackerMessage } from '../messaging/request-tracker.ts';
import { type MetadataResponse, metadataCacheAddress } from '../metadata-cache/contract.ts';
import type { PartitionResponse } from '../partition/contract.ts';
import type { PluginResult } from '../plugins/contract.ts';
import type { ShardPlugins } from '../plugins/shard-plugins.ts';
import type { TransactionsResponse } from '../transactions/contract.ts';
import { freshUuid } from '../uuid.ts';
import { amqpCall } from './amqp.ts';
import { backupCall, isBackupRequest } from './backups.ts';
import { changeTopic, defaultsCall, producer, resolve, topics } from './catalog.ts';
import { clusterCall } from './cluster.ts';
import { delegations } from './delegations.ts';
import { Fetches } from './fetches.ts';
import { type JobDone, Jobs } from './jobs.ts';
import { hasLargeResponse, LargeResponses } from './large-responses.ts';
import { findMessages } from './lookup.ts';
import { mirrorCall } from './mirrors.ts';
import { isMqttRequest, mqttCall } from './mqtt.ts';
import { namedQueueCall } from './named-queues/calls.ts';
import { node } from './node.ts';
import { partitionCall } from './partitions.ts';
import { connectorsCall, pluginsCall, scheduleIntercepted } from './plugins.ts';
import { isQueueRequest, queueCall } from './queues.ts';
import { ClientQuotas, quotaCall } from './quotas.ts';
import {
  type Done,
  InFlightBudget,
  NO_HOLDS,
  type NodeFacts,
  partitionCountOf,
  type RequestContext,
  refuse,
  tooManyInFlight,
} from './request-context.ts';
import { groupCallWithRocketmq } from './rocketmq-groups.ts';
import { isSchedulingRequest, schedulingCall } from './scheduling.ts';
import type { ConnectionSecurity } from './security.ts';
import { settingsCall } from './settings.ts';
import { Topics } from './topics.ts';
import type { ProtocolMeter } from './traffic.ts';
import { transactionCall } from './transactions.ts';

/** Dependencies shared by all connections of a shard. */
export interface RequestServices extends WithMetadata {
  /** Absent in the simulator. */
  readonly security?: ConnectionSecurity | undefined;
  readonly crc32c: Crc32c;
  readonly plugins?: ShardPlugins;
  readonly settings?: NodeSettings;
  readonly amqp?: AmqpOptions;
  readonly facts: NodeFacts;
  readonly heapBudget: HeapBudget;
  /** Added by each listener for its protocol. */
  readonly meter?: ProtocolMeter | undefined;
}

type MetadataChange = Extract<MetadataResponse, { readonly type: 'topicChanged' | 'topicGone' }>;
/** Replies that carry a request number. */
export type NumberedAnswer = Extract<
  PartitionResponse | MetadataResponse | CatalogResponse | CoordinatorResponse | TransactionsResponse | PluginResult,
  { readonly request: number }
>;
/** Messages that the owning actor must pass to {@link Requests.receive}. */
export type RequestsMessage = NumberedAnswer | MetadataChange | RequestTrackerMessage | JobDone;

type Forwarded = Exclude<ControlRequest, FetchRequest>;

export class Requests {
  readonly #context: RequestContext;
  readonly #inFlightBudget: InFlightBudget;
  readonly #largeResponses: LargeResponses;
  readonly #fetches: Fetches;
  readonly #quotas: ClientQuotas;
  /** Set when the connection is closing; fetches then no longer wait for data. */
  #closing = false;

  /** @param lastRequest the last request number used by this actor's previous instance. */
  constructor(
    context: Context<RequestTrackerMessage | JobDone>,
    lastRequest: number,
    services: RequestServices,
    connection: Pick<
      RequestContext,
      | 'host'
      | 'openedAt'
      | 'redirects'
      | 'client'
      | 'origin'
      | 'user'
      | 'principal'
      | 'denyRead'
      | 'unsentBytes'
      | 'mute'
    >,
  ) {
    const tracker = new RequestTracker(context, lastRequest, services.heapBudget.caches);
    const metadata = metadataOf(context, services);
    const monotonic = (): number => context.monotonic();
    this.#inFlightBudget = new InFlightBudget(services.heapBudget);
    this.#largeResponses = new LargeResponses(connection.unsentBytes);
    this.#context = {
      ...services,
      ...connection,
      node: context.node,
      shard: context.shard,
      shards: context.shards,
      tracker,
      metadata,
      topics: new Topics(tracker, metadata, context.shard, monotonic),
      isReachable: (node) => context.peers?.isReachable(node) ?? true,
      longPolls: new Set(),
      isClosing: () => this.#closing,
      jobs: new Jobs(context),
      lease: (length) => context.lease(length),
      inFlightBudget: this.#inFlightBudget,
      monotonic,
      now: () => context.now(),
      freshId: () => freshUuid(context.random),
    };
    this.#fetches = new Fetches(this.#context);
    this.#quotas = new ClientQuotas(this.#context);
  }

  get context(): RequestContext {
    return this.#context;
  }

  /** When {@link Requests.tick} is next due, in monotonic ms. */
  get nextDeadline(): number {
    return this.#context.tracker.nextDeadline;
  }

  tick(now: number): void {
    this.#context.tracker.tick(now);
  }

  start(request: ControlRequest, done: Done): void {
    if (request.call === 'fetch') this.#fetch(request, done);
    else this.#ask(request, done);
  }

  /** Reserves budget before queueing, because a decoded request is many times larger than its frame. */
  #ask(request: Forwarded, done: Done): void {
    const places = partitionCountOf(request);
    const respond = this.#inFlightBudget.take(places, done);
    if (respond === null) refuse(done, tooManyInFlight(places));
    else if (hasLargeResponse(request)) this.#largeResponses.start((then) => this.#forward(request, then), respond);
    else this.#forward(request, respond);
  }

  /** Whether the client has a request time quota. */
  get counted(): boolean {
    return this.#quotas.limits.request !== null;
  }

  /** Runs `run` and counts its duration toward the request quota. */
  timed(run: () => void): void {
    this.#quotas.timed(run);
  }

  /** Charges request time after a response that has no throttle time field. */
  settle(): void {
    if (this.counted) this.#quotas.settle(() => undefined);
  }

  /** Charges a produce request's bytes and time, and passes the larger throttle time to `then`, at once if there is no quota. */
  chargeProduce(bytes: number, then: (throttleMs: number) => void): void {
    this.#quotas.settle((byTimeMs) => {
      if (this.#quotas.limits.produce === null) then(byTimeMs);
      else this.#quotas.charge('produce', bytes, (byBytesMs) => then(Math.max(byTimeMs, byBytesMs)));
    });
  }

  /** A throttled client gets an empty response immediately, but its session changes still apply. */
  #fetch(request: FetchRequest, done: Done): void {
    const { fetch, request: time } = this.#quotas.limits;
    if (fetch === null && time === null) {
      this.#fetches.start(request, done);
      return;
    }
    this.#quotas.admit((throttleMs) => {
      if (throttleMs > 0)
        this.#fetches.start({ ...request, bytesMax: 0, waitMs: 0 }, (reply, holds) =>
          done(reply?.call === 'fetch' ? { ...reply, throttleMs } : reply, holds),
        );
      else {
        const bytesMax = Math.min(request.bytesMax, this.#quotas.fetchBytesMax);
        const waitMs = this.#closing ? 0 : request.waitMs;
        this.#fetches.start({ ...request, bytesMax, waitMs }, (reply, holds) => {
          this.#quotas.chargeFetched(fetchedBytes(reply));
          done(reply, holds);
        });
      }
    });
  }

  receive(message: RequestsMessage): void {
    switch (message.type) {
      case 'topicChanged':
        this.#context.topics.changed(message.topic);
        break;
      case 'topicGone':
        this.#context.topics.gone(message.topic);
        break;
      case 'jobDone':
        this.#context.jobs.receive(message);
        break;
      case 'down':
        this.#down(message);
        break;
      case 'writable':
        this.#context.tracker.receive(message);
        break;
      default:
        if (!this.#context.tracker.answered(message) && message.type === 'records') message.lease?.release();
    }
  }

  /** Resumes work that was waiting for the output queue to shrink. */
  written(): void {
    this.#fetches.written();
    this.#largeResponses.advance();
  }

  /** Completes all long polls immediately and closes the fetch sessions. */
  cancelLongPolls(): void {
    this.#closing = true;
    this.#fetches.closeAll();
    this.#context.tracker.watchHeld();
    const why = fault('SHUTTING_DOWN', 'the connection is being closed');
    for (const request of [...this.#context.longPolls]) this.#context.tracker.fail(request, why);
  }

  /** True if only caches remain, so that this object can be discarded. */
  get idle(): boolean {
    const { tracker, jobs } = this.#context;
    return tracker.idle && jobs.idle && this.#fetches.idle;
  }

  /**
   * Releases all heap budget.
   * @returns the last request number.
   */
  end(): number {
    this.#fetches.forfeit();
    this.#inFlightBudget.end();
    return this.#context.tracker.end();
  }

  #down(message: Down): void {
    if (message.address.name === this.#metadataCache.name) this.#context.topics.forgetAll();
    this.#context.tracker.receive(message);
  }

  get #metadataCache(): Address<never> {
    return metadataCacheAddress(this.#context.node, this.#context.shard) as Address<never>;
  }

  #forward(request: Forwarded, done: Done): void {
    if (request.call === 'authenticate' || isAccessRequest(request)) {
      refuse(done, fault('UNKNOWN_CALL', `${request.call} needs the security service`));
      return;
    }
    const context = this.#context;
    switch (request.call) {
      case 'offsets':
      case 'deleteRecords':
      case 'describeTopic':
      case 'catalogLog':
      case 'markTransaction':
      case 'describeProducers':
        partitionCall(context, request, done);
        break;
      case 'findMessages':
        findMessages(context, request, done);
        break;
      case 'resolve':
        resolve(context, request, done);
        break;
      case 'topics':
        topics(context, done);
        break;
      case 'createTopic':
      case 'alterTopic':
      case 'deleteTopic':
        changeTopic(context, request, done);
        break;
      case 'producer':
        producer(context, done);
        break;
      case 'openProducer':
      case 'joinTransaction':
      case 'endTransaction':
      case 'inspectTransaction':
      case 'transactions':
        transactionCall(context, request, done);
        break;
      case 'quotas':
      case 'alterQuota':
        quotaCall(context, request, done);
        break;
      case 'defaults':
      case 'alterDefaults':
        defaultsCall(context, request, done);
        break;
      case 'throttle':
        this.#quotas.settle((throttleMs) => done({ call: 'throttle', throttleMs }, NO_HOLDS));
        break;
      case 'schedule':
      case 'repeat':
      case 'prepareMessage':
        scheduleIntercepted(context, request, done);
        break;
      case 'defineQueue':
      case 'queueDefinitions':
      case 'dropQueue':
      case 'receive':
      case 'shareSession':
      case 'limitGroup':
        namedQueueCall(context, request, done);
        break;
      case 'delegations':
        delegations(context, request, done);
        break;
      case 'amqp':
        amqpCall(context, request, done);
        break;
      case 'freshId':
        done({ call: 'freshId', id: context.freshId() }, NO_HOLDS);
        break;
      case 'describeCluster':
      case 'changeCluster':
      case 'clusterTree':
      case 'routes':
        clusterCall(context, request, done);
        break;
      case 'connectors':
        connectorsCall(context, request, done);
        break;
      case 'plugins':
        pluginsCall(context, request, done);
        break;
      case 'mirror':
        mirrorCall(context, request, done);
        break;
      case 'node':
        node(context, done);
        break;
      default:
        if (isQueueRequest(request)) queueCall(context, request, done);
        else if (request.call === 'settings' || request.call === 'alterSettings') settingsCall(context, request, done);
        else if (isBackupRequest(request)) backupCall(context, request, done);
        else if (isSchedulingRequest(request)) schedulingCall(context, request, done);
        else if (isMqttRequest(request)) mqttCall(context, request, done);
        else groupCallWithRocketmq(context, request, done);
    }
  }
}

function fetchedBytes(reply: Reply | null): number {
  return reply?.call === 'fetch' ? reply.parts.reduce((sum, { bytes }) => sum + bytes.length, 0) : 0;
}
