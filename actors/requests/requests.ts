/**
 * Dispatches one connection's decoded requests, except produce, to their handlers, for any protocol, and applies quotas
 * and memory budgets. Every request completes exactly once.
 */

import type { Address, Context, Down } from '../../runtime/actor.ts';
import { RequestMemory } from '../../src/model/budgets/request-memory.ts';
import { fault } from '../../src/model/faults.ts';
import type { RequestsOf } from '../../src/requests/call.ts';
import { type AccessRequest, isAccessRequest } from '../../src/requests/calls/access.ts';
import { backupCalls } from '../../src/requests/calls/backups.ts';
import { groupCalls } from '../../src/requests/calls/groups.ts';
import { mqttCalls } from '../../src/requests/calls/mqtt.ts';
import { namedQueueCalls } from '../../src/requests/calls/named-queues.ts';
import { queueCalls } from '../../src/requests/calls/queues.ts';
import { schedulingCalls } from '../../src/requests/calls/scheduling.ts';
import {
  type ControlRequest,
  type DestructiveCallName,
  hasLargeResponse,
  isDestructive,
  needsMetadata,
  type RequestOf,
} from '../../src/requests/request.ts';
import type { Continuation } from '../messaging/continuation.ts';
import { type MetadataResponse, metadataCacheAddress } from '../metadata-cache/contract.ts';
import { freshUuid } from '../uuid.ts';
import { backupCall } from './backups.ts';
import { changeTopic, defaults, producer, resolve, topics } from './catalog.ts';
import { clusterTree, describeCluster, routes } from './cluster.ts';
import { dependentsCall } from './dependents/dependents.ts';
import { previewCall } from './dependents/previews.ts';
import { destructiveCall } from './destruction/index.ts';
import { Fetches } from './fetches.ts';
import { LargeResponses } from './large-responses.ts';
import { whenLoaded } from './loaded.ts';
import { findMessages } from './lookup.ts';
import { mirrorSourceCall } from './mirror-source.ts';
import { mqttCall } from './mqtt.ts';
import { listQueuesCall } from './named-queues/added-partitions.ts';
import { namedQueueCall } from './named-queues/calls.ts';
import { node } from './node.ts';
import { catalogLog, describeProducers, describeTopic, markTransaction, offsets } from './partitions.ts';
import { connectorsCall, scheduleIntercepted } from './plugins.ts';
import { PoolCalls } from './pool-calls.ts';
import { queueCall } from './queues.ts';
import { alterQuota, ClientQuotas, listQuotas } from './quotas.ts';
import { replyCall } from './replies.ts';
import {
  accessCall,
  chargeInFlight,
  type Done,
  type Handler,
  NO_HOLDS,
  partitionCountOf,
  type RequestContext,
  type RequestServices,
  type RequestSource,
  refuse,
} from './request-context.ts';
import { groupCallWithRocketmq } from './rocketmq-groups.ts';
import { schedulingCall } from './scheduling.ts';
import { settings } from './settings.ts';
import { Topics } from './topics.ts';
import { endTransaction, inspectTransaction, joinTransaction, openProducer, transactions } from './transactions.ts';
import { undoableGroupCall } from './undo/offsets.ts';

type MetadataChange = Extract<MetadataResponse, { readonly type: 'topicChanged' | 'topicGone' }>;
/** Messages that the owning actor must pass to {@link Requests.receive}. */
export type RequestsMessage = MetadataChange | Down | Continuation;

type Forwarded = Exclude<ControlRequest, RequestOf<'fetch'>>;
type Handled = Exclude<Forwarded['call'], DestructiveCallName | AccessRequest['call'] | 'authenticate' | 'throttle'>;

/** One handler for all the calls of a subject. */
const servedBy = <Calls extends object>(calls: Calls, handler: Handler<RequestsOf<NoInfer<Calls>>>) =>
  Object.fromEntries(Object.keys(calls).map((name) => [name, handler])) as Record<keyof Calls, typeof handler>;

/** A single call overrides its subject. The destructive calls have their steps in destruction/ instead. */
const HANDLERS: { readonly [Call in Handled]: Handler<RequestOf<Call>> } = {
  ...servedBy(backupCalls, backupCall),
  ...servedBy(groupCalls, groupCallWithRocketmq),
  ...servedBy(mqttCalls, mqttCall),
  ...servedBy(namedQueueCalls, namedQueueCall),
  ...servedBy(queueCalls, queueCall),
  ...servedBy(schedulingCalls, schedulingCall),
  takeReplies: replyCall,
  sendReplies: replyCall,
  offsets,
  describeTopic,
  catalogLog,
  markTransaction,
  describeProducers,
  findMessages,
  dependents: dependentsCall,
  previewDeleteTopics: previewCall,
  previewAlterTopic: previewCall,
  previewAlterSettings: previewCall,
  resolve,
  createTopic: changeTopic,
  openProducer,
  joinTransaction,
  endTransaction,
  inspectTransaction,
  transactions,
  quotas: listQuotas,
  alterQuota,
  defaults,
  schedule: scheduleIntercepted,
  repeat: scheduleIntercepted,
  prepareMessage: scheduleIntercepted,
  describeCluster,
  clusterTree,
  routes,
  connectors: connectorsCall,
  mirrorSource: mirrorSourceCall,
  listQueues: listQueuesCall,
  settings,
  commitOffsets: undoableGroupCall,
  inspectGroup: undoableGroupCall,
  topics,
  producer,
  node,
  freshId: (context, _request, done) => done({ call: 'freshId', id: context.freshId() }, NO_HOLDS),
};

export class Requests {
  readonly #context: RequestContext;
  readonly #largeResponses: LargeResponses;
  readonly #fetches: Fetches;
  readonly quotas: ClientQuotas;
  /** Set when the connection is closing; fetches then no longer wait for data. */
  #closing = false;

  constructor(context: Context<Continuation>, services: RequestServices, connection: RequestSource) {
    context.asks.budget = services.watchBudget;
    this.#largeResponses = new LargeResponses(connection.unsentBytes);
    this.#context = {
      node: context.node,
      shard: context.shard,
      shards: context.shards,
      actor: context,
      topics: new Topics(context, services.metadata),
      isReachable: (node) => context.peers?.isReachable(node) ?? true,
      roundTripMs: (node) => context.peers?.roundTripMs(node),
      longPolls: new Set(),
      leasingPolls: new Set(),
      isClosing: () => this.#closing,
      poolCalls: new PoolCalls(context),
      memory: new RequestMemory(services.heapBudget),
      monotonic: () => context.monotonic(),
      now: () => context.now(),
      time: context.time,
      freshId: () => freshUuid(context.random),
      // These come last, because V8 defines each property that follows a spread in a slow way.
      ...services,
      ...connection,
    };
    this.#fetches = new Fetches(this.#context);
    this.quotas = new ClientQuotas(this.#context);
  }

  get context(): RequestContext {
    return this.#context;
  }

  /** Reserves budget before queueing, because a decoded request is many times larger than its frame. */
  start(request: ControlRequest, done: Done): void {
    const places = request.call === 'fetch' ? 0 : partitionCountOf(request);
    const respond = chargeInFlight(this.#context, places, done);
    if (respond !== null) this.quotas.start(request, respond, this.#execute);
  }

  readonly #execute = (request: ControlRequest, done: Done): void => {
    if (request.call === 'fetch') this.#fetches.start(request, done);
    else if (hasLargeResponse(request)) this.#largeResponses.start((then) => this.#forward(request, then), done);
    else this.#forward(request, done);
  };

  /** Whether the client has a request time quota. */
  get counted(): boolean {
    return this.quotas.limits.request !== null;
  }

  /** Runs `run` and counts its duration toward the request quota. */
  timed(run: () => void): void {
    this.quotas.timed(run);
  }

  /** Charges request time after a response that has no throttle time field. */
  settle(): void {
    if (this.counted) this.quotas.settle(() => undefined);
  }

  receive(message: RequestsMessage): void {
    switch (message.type) {
      case 'topicChanged':
        this.#context.topics.changed(message.topic);
        break;
      case 'topicGone':
        this.#context.topics.gone(message.topic);
        break;
      case 'down':
        if (message.address.name === this.#metadataCache.name) this.#context.topics.forgetAll();
        break;
      case 'resume':
        message.run();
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
    this.#context.actor.asks.watchHeld();
    const why = fault('SHUTTING_DOWN', 'the connection is being closed');
    for (const request of [...this.#context.longPolls]) this.#context.actor.fail(request, why);
    for (const cancel of this.#context.leasingPolls) cancel();
    this.#context.leasingPolls.clear();
  }

  /** True if only caches remain, so that this object can be discarded. */
  get idle(): boolean {
    const { actor, poolCalls } = this.#context;
    return actor.asks.idle && poolCalls.idle && this.#fetches.idle;
  }

  /** Releases all heap budget. */
  end(): void {
    this.#fetches.forfeit();
    this.#context.memory.release();
  }

  get #metadataCache(): Address<never> {
    return metadataCacheAddress(this.#context.node, this.#context.shard) as Address<never>;
  }

  #forward(request: Forwarded, done: Done): void {
    if (request.call === 'authenticate')
      refuse(done, fault('UNKNOWN_CALL', `${request.call} needs the security service`));
    else if (request.call === 'throttle')
      this.quotas.settle((throttleMs) => done({ call: 'throttle', throttleMs }, NO_HOLDS));
    else if (!this.#context.metadata.loaded && needsMetadata(request))
      whenLoaded(this.#context, done, () => this.#forward(request, done));
    else if (isDestructive(request)) destructiveCall(this.#context, request, done);
    else if (isAccessRequest(request)) accessCall(this.#context, request, done);
    else (HANDLERS[request.call] as Handler<Forwarded>)(this.#context, request, done);
  }
}
