/**
 * Queues calls for the plugin host, which polls from the main thread, and answers its questions about the cluster.
 * Lives on: shard 0. View: the calls that the host has not taken yet, and all topics if the node has plugins.
 */

import type { Actor, Address, Context, Down, Drain, Kind } from '../../runtime/actor.ts';
import type { Refused } from '../../runtime/ask.ts';
import { unreachable } from '../../src/base/assert.ts';
import { transactionsOf } from '../../src/core/transaction/hash.ts';
import type { Authorizer } from '../../src/model/access/access.ts';
import type { Sample } from '../../src/model/activity/metrics.ts';
import type { ShardActivity } from '../../src/model/activity/shard-activity.ts';
import { appOfTopic } from '../../src/model/budgets/app.ts';
import { USER_MARK } from '../../src/model/budgets/quota.ts';
import { ownerOfActors } from '../../src/model/components/actor-owners.ts';
import { groupOfPlugin } from '../../src/model/components/components.ts';
import { failed, ok, type Result } from '../../src/model/faults.ts';
import { KIB, MIB } from '../../src/model/limits.ts';
import type { ShardMetadata } from '../../src/model/metadata/shared-metadata.ts';
import type { Continuation } from '../messaging/continuation.ts';
import { leaderAddress, type WithMetadata } from '../messaging/leaders.ts';
import { reportUsage } from '../messaging/pacer.ts';
import { type PartitionRequest, type PartitionResponse, partitionAddress } from '../partition/contract.ts';
import { askMailbox } from '../replies/contract.ts';
import { findRefusals } from '../transactions/batch-check.ts';
import { type TransactionsRequest, type TransactionsResponse, transactionsAddress } from '../transactions/contract.ts';
import { mayLogCommits } from './commit-format.ts';
import type {
  AppCharge,
  Caller,
  PluginCall,
  PluginGatewayRequest,
  PluginReport,
  PluginResult,
  PluginWork,
} from './contract.ts';
import { chooseOwner, denyActors } from './owners.ts';
import type { ShardPlugins } from './shard-plugins.ts';
import { TopicEvents, type TopicEventsMessage } from './topic-events.ts';

type Ready = { readonly type: 'ready'; readonly request: number };
type Records = Extract<PartitionResponse, { readonly type: 'records' }>;
type Inbox = PluginGatewayRequest | TopicEventsMessage | Down | Refused | Continuation | Drain;

const QUEUE_BYTES_MAX = 64 * MIB;
const CALL_OVERHEAD_BYTES = 1_024;
/** Records up to this size come with the notice of their arrival. All of a plugin's partitions may hold that much at once. */
const FEW_BYTES = 4 * KIB;
const FORWARD_MS_MAX = 25_000;
const NO_BYTES = new Uint8Array(0);

type GatewayInit = WithMetadata & {
  readonly requests: {
    readonly facts: { readonly cluster: string };
    readonly plugins?: ShardPlugins | undefined;
    readonly security: Authorizer;
    readonly activity?: ShardActivity | undefined;
  };
};

/** A copy of the records, if they are all that the partition has. */
function ifFew({ arenaRef, ...read }: Records): Records | undefined {
  const isFew = read.bytes.length <= FEW_BYTES && read.next >= read.stable;
  const copy = isFew ? { ...read, bytes: new Uint8Array(read.bytes) } : undefined;
  arenaRef?.release();
  return copy;
}

class PluginGateway implements Actor<Inbox> {
  readonly #context: Context<Inbox>;
  readonly #metadata: ShardMetadata;
  readonly #requests: GatewayInit['requests'];
  readonly #queue: PluginWork[] = [];
  #queuedBytes = 0;
  #report: PluginReport = { samples: [], actors: [] };
  #poll: Caller | null = null;
  #topics: TopicEvents | null = null;

  constructor(context: Context<Inbox>, init: GatewayInit) {
    this.#context = context;
    this.#requests = init.requests;
    this.#metadata = init.metadata;
  }

  receive(message: Inbox, from: Address): void {
    switch (message.type) {
      case 'pluginNotice':
        this.#enqueue(message.call, NO_BYTES, null);
        break;
      case 'topics':
      case 'topicChanged':
      case 'topicGone':
      case 'metadataChanged':
        this.#topics?.receive(message);
        break;
      case 'down':
        this.#topics?.down(message);
        break;
      case 'refused':
        break;
      case 'resume':
        message.run();
        break;
      case 'drain':
        this.#context.stop();
        break;
      default:
        this.#serve(message, { from, request: message.request });
    }
  }

  afterTurn(): void {
    if (this.#poll === null) return;
    for (const call of this.#topics?.takeChanges() ?? []) this.#queue.push({ call, bytes: NO_BYTES, caller: null });
    if (this.#queue.length === 0) return;
    this.#respond(this.#poll, ok(this.#queue.splice(0)));
    this.#poll = null;
    this.#queuedBytes = 0;
  }

  metrics(emit: (...sample: Sample) => void): void {
    for (const sample of this.#report.samples) emit(...sample);
  }

  inspect(): unknown {
    return { queued: this.#queue.length };
  }

  #serve(message: Extract<PluginGatewayRequest, { request: number }>, caller: Caller): void {
    const [metadata, { facts, plugins, security, activity }] = [this.#metadata, this.#requests];
    switch (message.type) {
      case 'pluginCall':
        this.#enqueue(message.call, message.bytes ?? message.payload ?? NO_BYTES, caller);
        message.arenaRef?.release();
        break;
      case 'takeWork':
        this.#poll = caller;
        if (message.followTopics) this.#topics ??= new TopicEvents(this.#context, metadata);
        break;
      case 'finishWork': {
        const { from, request } = message.caller;
        this.#context.reply<PluginResult>(from, { type: 'pluginResult', request, ...message.outcome });
        this.#respond(caller, ok(null));
        break;
      }
      case 'followTopics':
        this.#topics ??= new TopicEvents(this.#context, metadata);
        this.#respond(caller, ok(null));
        break;
      case 'report':
        this.#report = message.report;
        this.#respond(caller, ok(null));
        break;
      case 'describePlugins':
        this.#respond(caller, ok(this.#report.actors));
        break;
      case 'clusterId':
        this.#respond(caller, ok(facts.cluster));
        break;
      case 'allNodes':
      case 'liveNodes': {
        const members = metadata.cluster.members.filter(({ alive }) => alive || message.type === 'allNodes');
        this.#respond(caller, ok([...new Set([...members.map(({ id }) => id), metadata.node])]));
        break;
      }
      case 'findLeader':
        this.#respond(caller, ok(metadata.leaderOf(message.partition) ?? metadata.node));
        break;
      case 'chargeApp':
        this.#chargeApp(message, caller);
        break;
      case 'countUse':
        // The broker knows from their declaration what actors read, so that is no use to record.
        for (const [topic, messages, bytes] of message.counts)
          if (message.role === 'produce')
            activity?.produced(groupOfPlugin(message.actors), 'native', topic, messages, bytes);
          else activity?.countForApp(groupOfPlugin(message.actors), 'consume', messages, bytes);
        this.#respond(caller, ok(null));
        break;
      case 'chooseOwner':
        this.#respond(caller, chooseOwner(metadata, message));
        break;
      case 'denyActors':
        this.#respond(caller, ok(denyActors(metadata, security, message)));
        break;
      case 'checkedTopics':
        this.#respond(caller, ok(message.topics.filter((topic) => plugins?.interceptCall(topic, true))));
        break;
      case 'checkLogs':
        findRefusals(this.#context as Context<never>, metadata, message.logs, (refusals) =>
          this.#respond(caller, ok(refusals)),
        );
        break;
      case 'findGuards':
        this.#respond(caller, ok(plugins ? plugins.guardsOf(message.topics) : []));
        break;
      case 'leads':
        this.#respond(caller, ok(metadata.leads(message.partition)));
        break;
      case 'ledPartitions':
        this.#respond(caller, ok(this.#topics?.ledPartitions(message) ?? []));
        break;
      case 'transact':
        this.#transact(message.ask, caller);
        break;
      case 'deliverReplies': {
        const [asker, { replies }] = [{ actor: this.#context, metadata }, message];
        askMailbox(asker, replies[0]?.mailbox ?? '', { type: 'deliverReplies', replies }, FORWARD_MS_MAX, (response) =>
          this.#respond(caller, 'fault' in response ? { ok: false, fault: response.fault } : ok(null)),
        );
        break;
      }
      case 'mayLogCommits':
        mayLogCommits(this.#context, metadata, (may) => this.#respond(caller, ok(may)));
        break;
      case 'awaitOffset':
        this.#awaitOffset(message, caller);
        break;
      default:
        unreachable(message);
    }
  }

  #enqueue(call: PluginCall, bytes: Uint8Array, caller: Caller | null): void {
    if (this.#queuedBytes < QUEUE_BYTES_MAX) {
      this.#queuedBytes += CALL_OVERHEAD_BYTES + bytes.length;
      this.#queue.push({ call, bytes: new Uint8Array(bytes), caller });
    } else if (caller !== null) this.#respond(caller, failed('OVERLOADED', 'too many calls are waiting for plugins'));
  }

  #chargeApp({ topic, amount: bytes, actors }: Extract<Inbox, { type: 'chargeApp' }>, caller: Caller): void {
    const { documents, quotas, quotaShares } = this.#metadata;
    const app = ownerOfActors(documents, actors) ?? appOfTopic(documents, topic)?.name;
    const rate = app === undefined ? undefined : quotas.rateOfUser(app, 'produce');
    if (rate === undefined) this.#respond(caller, ok(null));
    else
      reportUsage(this.#context, USER_MARK + app, 'produce', bytes, (throttleMs) =>
        this.#respond(caller, ok<AppCharge>({ throttleMs, bytesPerSecond: Math.ceil(rate / quotaShares) })),
      );
  }

  #transact(ask: Extract<Inbox, { type: 'transact' }>['ask'], caller: Caller): void {
    this.#context.ask<TransactionsRequest, TransactionsResponse>(
      leaderAddress(this.#metadata, transactionsOf(ask.transaction), transactionsAddress),
      { type: 'transact', ask },
      (response) =>
        this.#respond(caller, 'result' in response ? response.result : { ok: false, fault: response.fault }),
      this.#context.monotonic() + FORWARD_MS_MAX,
    );
  }

  #awaitOffset(
    { partition, offset, uncommitted, waitMs }: Extract<Inbox, { type: 'awaitOffset' }>,
    caller: Caller,
  ): void {
    const leader = leaderAddress(this.#metadata, partition, partitionAddress);
    const deadline = this.#context.monotonic() + waitMs;
    const answered = (response: Ready | Records | Refused): void => {
      if (response.type === 'ready') this.#respond(caller, ok(true));
      else if (response.type === 'records') this.#respond(caller, ok(ifFew(response) ?? true));
      else if (this.#context.monotonic() < deadline) this.#respond(caller, { ok: false, fault: response.fault });
      else {
        this.#context.tell<PartitionRequest>(leader, { type: 'unwatch', request: response.request });
        this.#respond(caller, ok(false));
      }
    };
    this.#context.ask(
      leader,
      { type: 'watch', offset, uncommitted, ...(!uncommitted && { bytesMax: FEW_BYTES }) },
      answered,
      deadline,
    );
  }

  #respond({ from, request }: Caller, result: Result<unknown>): void {
    this.#context.reply<PluginResult>(from, { type: 'pluginResult', request, result });
  }
}

export const pluginGateway: Kind<GatewayInit> = {
  make: (context: Context<Inbox>, _key, init) => new PluginGateway(context, init),
  supervision: { directive: 'restart', crashesMax: Number.POSITIVE_INFINITY, windowMs: 60_000, backoffMs: [20, 2_000] },
  place: () => 0,
  begins: 'demand',
  mailboxMax: 16_384,
  // The host has stopped by then, so callers must not wait for it.
  stops: 0,
};
