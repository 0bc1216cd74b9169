/**
 * The admin API: topics, groups, offsets and node status. Callers use topic names; ids stay internal. Mutating calls
 * are not retried after a disconnect, because they may already have been applied.
 */

import type {
  ConnectorStatus,
  ConnectorTest,
  SampleResult,
  SetAsideResult,
  SetAsideSelection,
} from '../model/components/connectors.ts';
import type { PluginAction, PluginStatus } from '../model/components/plugins.ts';
import type { TopicPartitions as GroupPartitions, GroupSummary, Lag } from '../model/groups/group.ts';
import type { GroupLimits } from '../model/groups/group-limits.ts';
import type { NodeId, PartitionId } from '../model/ids.ts';
import { id, type PartitionIndex } from '../model/ids.ts';
import { NO_THROTTLE } from '../model/metadata/throttles.ts';
import type { Dependents } from '../model/operations/dependents.ts';
import type { Impact } from '../model/operations/impact.ts';
import { TOPIC_SETTING_NAMES, type Topic, type TopicSettings } from '../model/topics/topic.ts';
import type { ClusterChange, ClusterStatus, MoveStatus, NodeTree } from '../requests/calls/cluster.ts';
import type { NodeDescription } from '../requests/calls/node.ts';
import type { TopicDescription } from '../requests/calls/topics.ts';
import type { ReplyOf, Request } from '../requests/request.ts';
import type { TopicIdPartition } from '../requests/topic-id-partition.ts';
import { CallboardError, invalidOption, toError } from './errors.ts';
import type { TopicPartition } from './message.ts';
import { MirrorAdmin } from './mirrors.ts';
import { type CallOptions, conditionOf, type VersionOption } from './network/call.ts';
import type { ReconnectingConnection } from './network/reconnecting-connection.ts';
import { type DestructiveOptions, limitsOf, operate } from './operation.ts';
import {
  advice,
  CALL_OPTIONS,
  CONDITIONAL_OPTIONS,
  callOptions,
  checkOptions,
  DESTRUCTIVE_OPTIONS,
  destructiveOptions,
  LENIENT_DESTRUCTIVE_OPTIONS,
} from './option-check.ts';
import { type Position, type TimedPosition, wireOffset, wirePosition } from './position.ts';
import { DeadLetters } from './queue/dead-letters.ts';
import { awaitTopic } from './queue/ensure-topic.ts';
import { QueueAdmin } from './queue/queue-admin.ts';
import { RepeatAdmin } from './queue/repeats.ts';
import { ScheduledAdmin } from './queue/scheduled-admin.ts';
import { type WithUnits, withoutUnits } from './settings.ts';
import type { Topics } from './topics.ts';
import { UndoAdmin } from './undo.ts';

export interface AddPluginOptions extends CallOptions {
  /** The plugin's keyed actors get this app's rights, and count for its limits. Default: the app that they have, if any. */
  readonly app?: string | undefined;
  /** Lets the app take over the topics that the actors have from another app, or from a time without one. */
  readonly adopt?: boolean | undefined;
}

/** The result of an offset lookup. */
export interface PartitionOffset extends TopicPartition {
  readonly offset: number;
  /** For a lookup by time, the record's timestamp in ms since the Unix epoch; otherwise -1. */
  readonly timestamp: number;
}

/** A group's progress in one partition. */
export interface GroupPartition extends TopicPartition {
  /** Offset of the next message to process, or -1 if none is committed. */
  readonly committed: number;
  /** When the committed offset last changed, in Unix ms. Absent if that is not known. */
  readonly movedAt?: number;
  /** Offset of the oldest message in the partition. */
  readonly begin: number;
  /** Offset after the newest message in the partition. */
  readonly end: number;
  /** Id of the owning member; empty if the partition is unassigned. */
  readonly member: string;
  readonly lag: Lag;
}

/** A consumer group's members and progress. */
export interface GroupDescription extends Omit<ReplyOf<'describeGroup'>, 'call' | 'partitions' | 'members'> {
  readonly members: readonly GroupMember[];
  readonly partitions: readonly GroupPartition[];
}

export interface GroupMember extends Omit<ReplyOf<'describeGroup'>['members'][number], 'owned' | 'target'> {
  /** The partitions that the member has. */
  readonly owned: readonly TopicPartition[];
  /** The partitions that it will have once the rebalance has finished. */
  readonly target: readonly TopicPartition[];
}

/** The result of resetting a group's offset in one partition. */
export interface ResetPartition extends TopicPartition {
  /** The previous committed offset, or -1 if there was none or the reset has an `error`. */
  readonly from: number;
  /** The new committed offset. */
  readonly to: number;
  /** How many messages the group skips. */
  readonly dropped: number;
  /** How many messages it gets again. */
  readonly repeated: number;
  /** Why the offset was not reset. */
  readonly error?: CallboardError;
}

/** The options of creating or altering a topic. */
export interface TopicChange extends CallOptions {
  /** The total number of partitions. A new topic defaults to the node's `topics.partitions`. */
  readonly partitions?: number;
  /** Times and sizes are numbers, or text with a unit such as `'3d'` or `'1GiB'`. */
  readonly settings?: WithUnits<TopicSettings>;
}

export interface TopicAlteration extends TopicChange, DestructiveOptions, VersionOption {}

/** Ignoring one of these would leave a topic that keeps less data, or fewer copies, than the caller asked for. */
const PROTECTS_DATA = /retention|cleanup|replicas|durability|engine|unconsumed|tiered|archive|compaction/i;
const TOPIC_RULES = {
  refused: {
    ...advice(TOPIC_SETTING_NAMES.filter((name) => PROTECTS_DATA.test(name)).join(' '), 'it belongs in settings'),
    ...advice('configEntries config configs', 'use settings'),
    replicationFactor: 'use settings: { replicas }',
    retention: 'use settings: { retentionMs }',
  },
  advised: { ...advice(TOPIC_SETTING_NAMES.join(' '), 'it belongs in settings'), numPartitions: 'use partitions' },
  guarded: ['settings'],
};
const CREATE_TOPIC_OPTIONS = callOptions('partitions settings ifNotExists', TOPIC_RULES);
const ALTER_TOPIC_OPTIONS = destructiveOptions('partitions settings ifVersion', {
  ...TOPIC_RULES,
  guarded: ['settings', 'dryRun', 'ifVersion'],
});
const DRAIN_OPTIONS = callOptions('cancel', { guarded: ['cancel'] });
const REMOVE_NODE_OPTIONS = destructiveOptions('replaceWith', { guarded: ['dryRun'] });
const REBALANCE_OPTIONS = callOptions('dryRun', { guarded: ['dryRun'] });
const SET_ASIDE_OPTIONS = callOptions('topic partition dryRun', { strict: true });

/** Manages topics, groups, queues and the cluster. `client.admin()` returns it. */
export class Admin {
  readonly queues: QueueAdmin;
  readonly deadLetters: DeadLetters;
  readonly scheduled: ScheduledAdmin;
  readonly repeats: RepeatAdmin;
  readonly mirrors: MirrorAdmin;
  readonly undo: UndoAdmin;
  readonly #connection: ReconnectingConnection;
  readonly #topics: Topics;

  /** Use `client.admin()` instead. */
  constructor(connection: ReconnectingConnection, topics: Topics) {
    this.#connection = connection;
    this.#topics = topics;
    this.queues = new QueueAdmin(connection, topics);
    this.deadLetters = new DeadLetters(connection, topics);
    this.scheduled = new ScheduledAdmin(connection, topics);
    this.mirrors = new MirrorAdmin(connection);
    this.undo = new UndoAdmin(connection);
    this.repeats = new RepeatAdmin(connection, topics);
  }

  /**
   * Creates a topic. With `ifNotExists`, an existing one is returned as it is, whatever its partitions and settings.
   * @throws TOPIC_EXISTS, or INVALID_SETTING
   */
  async createTopic(name: string, options: TopicChange & { readonly ifNotExists?: boolean } = {}): Promise<Topic> {
    checkOptions(this.#connection.reporter, 'admin.createTopic()', options, CREATE_TOPIC_OPTIONS);
    const { partitions, settings, ifNotExists = false, ...call } = options;
    const request = { name, settings: withoutUnits(settings), ...(partitions !== undefined && { partitions }) };
    try {
      return (await this.#connection.call({ call: 'createTopic', ...request }, call)).topic;
    } catch (error) {
      if (!ifNotExists || toError(error).code !== 'TOPIC_EXISTS') throw error;
      return awaitTopic(this.#connection, this.#topics, name, call);
    }
  }

  /** Changes settings or adds partitions. The partition count cannot be reduced. */
  alterTopic(name: string, options: TopicAlteration & { readonly dryRun?: false }): Promise<Topic>;
  /** With `dryRun`, changes nothing, and returns how many messages the new settings would delete at once, and for whom. */
  alterTopic(name: string, options: TopicAlteration & { readonly dryRun: true }): Promise<Impact>;
  alterTopic(name: string, options: TopicAlteration): Promise<Topic | Impact>;
  async alterTopic(name: string, options: TopicAlteration): Promise<Topic | Impact> {
    checkOptions(this.#connection.reporter, 'admin.alterTopic()', options, ALTER_TOPIC_OPTIONS);
    const { partitions, settings } = options;
    const change = { name, settings: withoutUnits(settings), ...(partitions !== undefined && { partitions }) };
    const request = { call: 'alterTopic', ...change, ...conditionOf(options) } as const;
    const { topic, impact } = await operate(this.#connection, request, options, true);
    this.#topics.forget(name);
    return options.dryRun ? impact : topic;
  }

  /** Deletes the topic with all its messages, and returns how many that drops, and for whom. */
  async deleteTopic(name: string, options: DestructiveOptions & VersionOption = {}): Promise<Impact> {
    checkOptions(this.#connection.reporter, 'admin.deleteTopic()', options, CONDITIONAL_OPTIONS);
    const request = { call: 'deleteTopic', name, ...conditionOf(options) } as const;
    const { impact } = await operate(this.#connection, request, options, true);
    this.#topics.forget(name);
    return impact;
  }

  /** Deletes the topic's messages. The topic stays, with its settings, its consumers and its end offsets. */
  async emptyTopic(name: string, options: DestructiveOptions = {}): Promise<Impact> {
    checkOptions(this.#connection.reporter, 'admin.emptyTopic()', options, DESTRUCTIVE_OPTIONS);
    return (await operate(this.#connection, { call: 'emptyTopic', name }, options)).impact;
  }

  /** Deletes the messages that have been archived under a topic's name, also if the topic was deleted. */
  async deleteArchive(name: string, options: DestructiveOptions = {}): Promise<Impact> {
    checkOptions(this.#connection.reporter, 'admin.deleteArchive()', options, DESTRUCTIVE_OPTIONS);
    return (await operate(this.#connection, { call: 'deleteArchive', name }, options)).impact;
  }

  /**
   * Returns what depends on a topic, a queue or a group, each with the messages that it has not consumed. Large sets are
   * counted, and so are the consumers that the user may not describe.
   * @example await admin.dependents('topic', 'orders')
   */
  async dependents(of: 'topic' | 'queue' | 'group', name: string, options: CallOptions = {}): Promise<Dependents> {
    const { dependents, notes } = await this.#call('dependents', { call: 'dependents', of, name }, options);
    return { dependents, notes };
  }

  /** Lists the topics with their settings. */
  async listTopics(options: CallOptions = {}): Promise<readonly Topic[]> {
    return (await this.#call('listTopics', { call: 'topics' }, options)).topics;
  }

  /** Returns the topic with each partition's offsets, size and damaged ranges. */
  async describeTopic(name: string, options: CallOptions = {}): Promise<TopicDescription> {
    const { call: _, ...description } = await this.#call('describeTopic', { call: 'describeTopic', name }, options);
    return description;
  }

  /** Looks up the start offset, end offset, or first offset at or after a time. Defaults to all partitions. */
  async offsets(
    topic: string,
    at: TimedPosition,
    options: { readonly partitions?: readonly number[] } & CallOptions = {},
  ): Promise<readonly PartitionOffset[]> {
    checkOptions(this.#connection.reporter, 'admin.offsets()', options, callOptions('partitions'));
    const { partitions, ...call } = options;
    const known = await this.#topics.refresh(topic, call);
    const wanted = partitions ?? known.partitions.keys();
    const parts = [...wanted].map((partition) => ({
      topic: known.id,
      partition: id<PartitionIndex>(partition),
      at: wirePosition(at),
    }));
    const reply = await this.#connection.call({ call: 'offsets', parts }, call);
    return reply.parts.map((part) => {
      if ('fault' in part) throw CallboardError.from(part.fault);
      return { topic, partition: part.partition, offset: part.offset, timestamp: part.timestamp };
    });
  }

  /** Lists the consumer groups. */
  async listGroups(options: CallOptions = {}): Promise<readonly GroupSummary[]> {
    return (await this.#call('listGroups', { call: 'groups' }, options)).groups;
  }

  /** Returns the group's members, their assignments and each partition's lag. */
  async describeGroup(group: string, options: CallOptions = {}): Promise<GroupDescription> {
    const request = { call: 'describeGroup', group } as const;
    const { call: _, members, partitions, ...rest } = await this.#call('describeGroup', request, options);
    const hasAssignments = members.some(({ owned, target }) => owned.length + target.length > 0);
    const names = new Map(hasAssignments ? (await this.listTopics(options)).map(({ id, name }) => [id, name]) : []);
    for (const part of partitions) names.set(part.topic, part.topicName);
    return {
      ...rest,
      members: members.map(({ owned, target, ...member }) => ({
        ...member,
        owned: named(owned, names),
        target: named(target, names),
      })),
      partitions: partitions.map(({ topic: _topic, topicName, ...part }) => ({ topic: topicName, ...part })),
    };
  }

  /** Resets the committed offsets of an empty group. `dryRun` returns the new offsets without committing them. */
  async resetGroup(
    group: string,
    topic: string,
    to: Position,
    options: { readonly partitions?: readonly number[] | undefined } & DestructiveOptions = {},
  ): Promise<readonly ResetPartition[]> {
    checkOptions(this.#connection.reporter, 'admin.resetGroup()', options, destructiveOptions('partitions'));
    const { partitions, dryRun = false } = options;
    const known = await this.#topics.refresh(topic, limitsOf(options));
    const wanted = partitions ?? known.partitions.keys();
    const places = [...wanted].map((partition) => ({
      topic: known.id,
      partition: id<PartitionIndex>(partition),
      to: typeof to === 'object' && 'offset' in to ? { offset: wireOffset(to.offset) } : wirePosition(to),
    }));
    const reply = await operate(this.#connection, { call: 'resetGroup', group, places, dryRun }, options, true);
    const unchanged = { from: -1, to: -1, dropped: 0, repeated: 0 };
    return reply.parts.map((part) =>
      'fault' in part
        ? { topic, partition: part.partition, ...unchanged, error: CallboardError.from(part.fault) }
        : { ...part, topic, dropped: part.dropped ?? 0, repeated: part.repeated ?? 0 },
    );
  }

  /** Pauses or rate-limits a group's native consumers, and returns its limits. The group need not exist yet. */
  async limitGroup(
    group: string,
    change: WithUnits<GroupLimits> = {},
    options: CallOptions = {},
  ): Promise<GroupLimits> {
    const { call: _, ...limits } = await this.#call(
      'limitGroup',
      { ...withoutUnits<GroupLimits>(change), call: 'limitGroup', group },
      options,
    );
    return limits;
  }

  /** Deletes an empty group and its committed offsets. */
  async deleteGroup(group: string, options: DestructiveOptions = {}): Promise<Impact> {
    checkOptions(this.#connection.reporter, 'admin.deleteGroup()', options, LENIENT_DESTRUCTIVE_OPTIONS);
    return (await operate(this.#connection, { call: 'deleteGroup', group }, options, true)).impact;
  }

  /** Lists the plugins of all live nodes. */
  async listPlugins(options: CallOptions = {}): Promise<readonly PluginStatus[]> {
    return (await this.#call('listPlugins', { call: 'plugins', action: 'list', name: '' }, options)).plugins;
  }

  /**
   * Starts a module from every node's `plugin.folder`, or gives an added plugin new options. Returns its status on each node.
   * @throws CallboardError INVALID_PLUGIN, naming each live node that cannot load it. Nothing has changed then.
   */
  async addPlugin(
    file: string,
    pluginOptions: object = {},
    options: AddPluginOptions = {},
  ): Promise<readonly PluginStatus[]> {
    checkOptions(
      this.#connection.reporter,
      'admin.addPlugin()',
      options,
      callOptions('app adopt', { guarded: ['app'] }),
    );
    const { app, adopt, ...limits } = options;
    const owner = { ...(app !== undefined && { app }), ...(adopt && { adopt }) };
    const request = { call: 'plugins', action: 'add', name: '', file, options: JSON.stringify(pluginOptions) } as const;
    return (await this.#connection.call({ ...request, ...owner }, limits)).plugins;
  }

  /** Reloads, disables, enables or removes a plugin, and returns its status on each node. */
  async changePlugin(
    name: string,
    action: Exclude<PluginAction, 'list' | 'add'>,
    options: DestructiveOptions = {},
  ): Promise<readonly PluginStatus[]> {
    const rules = action === 'remove' ? LENIENT_DESTRUCTIVE_OPTIONS : CALL_OPTIONS;
    checkOptions(this.#connection.reporter, 'admin.changePlugin()', options, rules);
    return (await operate(this.#connection, { call: 'plugins', action, name }, options)).plugins;
  }

  /** Lists the connectors that any live node defines. */
  async listConnectors(options: CallOptions = {}): Promise<readonly ConnectorStatus[]> {
    return (await this.#call('listConnectors', { call: 'connectors', action: 'list', name: '' }, options)).connectors;
  }

  /** @throws CallboardError UNKNOWN_CONNECTOR */
  async describeConnector(name: string, options: CallOptions = {}): Promise<ConnectorStatus> {
    return this.#onConnector('describeConnector', 'list', name, options);
  }

  /** Stops a connector on every node until it is resumed, also across restarts. */
  async pauseConnector(name: string, options: CallOptions = {}): Promise<ConnectorStatus> {
    return this.#onConnector('pauseConnector', 'pause', name, options);
  }

  /** Lets a paused connector run again. */
  async resumeConnector(name: string, options: CallOptions = {}): Promise<ConnectorStatus> {
    return this.#onConnector('resumeConnector', 'resume', name, options);
  }

  /**
   * Makes every node read the connectors of its settings file now, instead of within 2 s.
   * @throws CallboardError INVALID_CONNECTOR with the line of each refused definition. The others are applied.
   */
  async reloadConnectors(options: CallOptions = {}): Promise<readonly ConnectorStatus[]> {
    return (await this.#call('reloadConnectors', { call: 'connectors', action: 'reload', name: '' }, options))
      .connectors;
  }

  /** Runs a connector's rule on up to 100 samples, and returns what would become of each. Nothing is written. */
  async testConnector(name: string, test: ConnectorTest, options: CallOptions = {}): Promise<readonly SampleResult[]> {
    return (
      (await this.#call('testConnector', { call: 'connectors', action: 'test', name, test }, options)).results ?? []
    );
  }

  /**
   * Finds the message that blocks each of a connector's failing partitions, and makes it a dead letter. It can take 25 s.
   * @example await admin.setAsideBlockers('crm', { topic: 'signups', partition: 2 })
   */
  async setAsideBlockers(
    name: string,
    options: SetAsideSelection & CallOptions = {},
  ): Promise<readonly SetAsideResult[]> {
    checkOptions(this.#connection.reporter, 'admin.setAsideBlockers()', options, SET_ASIDE_OPTIONS);
    const { topic, partition, dryRun = false, ...call } = options;
    const setAside = { ...(topic !== undefined && { topic }), ...(partition !== undefined && { partition }), dryRun };
    return (
      (await this.#connection.call({ call: 'connectors', action: 'setAside', name, setAside }, call)).setAside ?? []
    );
  }

  async #onConnector(
    method: string,
    action: 'list' | 'pause' | 'resume',
    name: string,
    options: CallOptions,
  ): Promise<ConnectorStatus> {
    const { connectors } = await this.#call(method, { call: 'connectors', action, name }, options);
    const found = connectors.find((connector) => connector.name === name);
    if (found === undefined)
      throw new CallboardError('UNKNOWN_CONNECTOR', `no connector is named ${JSON.stringify(name)}`);
    return found;
  }

  /** Returns the node's identity, shard states and storage status. */
  async node(options: CallOptions = {}): Promise<NodeDescription> {
    const { call: _, ...node } = await this.#call('node', { call: 'node' }, options);
    return node;
  }

  /** Returns the nodes, partition groups and moves. A standalone node has none. */
  async describeCluster(options: CallOptions = {}): Promise<ClusterStatus> {
    const { call: _, ...status } = await this.#call('describeCluster', { call: 'describeCluster' }, options);
    return status;
  }

  /** Returns the live actors of every node. */
  async clusterTree(options: CallOptions = {}): Promise<readonly NodeTree[]> {
    return (await this.#call('clusterTree', { call: 'clusterTree' }, options)).nodes;
  }

  /**
   * Starts moving a partition. Like the other changes of the cluster, it resolves once the controller has accepted the
   * change; {@link describeCluster} shows the progress.
   * @param replicas node ids, the preferred leader first. Null cancels the move in progress.
   */
  async movePartition(
    topic: string,
    index: number,
    replicas: readonly number[] | null,
    options: CallOptions = {},
  ): Promise<void> {
    checkOptions(this.#connection.reporter, 'admin.movePartition()', options, CALL_OPTIONS);
    if (replicas?.length === 0) throw invalidOption('replicas is empty; give node ids, or null to cancel');
    const partition = await this.#partitionId(topic, index, options);
    await this.#change({ kind: 'move', moves: [{ partition, replicas: (replicas ?? []) as NodeId[] }] }, options);
  }

  /** Makes an in-sync replica the leader and preferred leader of a partition. */
  async transferLeader(topic: string, index: number, node: number, options: CallOptions = {}): Promise<void> {
    checkOptions(this.#connection.reporter, 'admin.transferLeader()', options, CALL_OPTIONS);
    const partition = await this.#partitionId(topic, index, options);
    await this.#change({ kind: 'transfer', partition, to: node as NodeId }, options);
  }

  /** Moves leaderships off a node, and its replicas if other nodes can take them. `cancel` makes it active again. */
  async drainNode(node: number, options: { readonly cancel?: boolean } & CallOptions = {}): Promise<void> {
    checkOptions(this.#connection.reporter, 'admin.drainNode()', options, DRAIN_OPTIONS);
    const { cancel = false, ...call } = options;
    await this.#change({ kind: 'drain', node: node as NodeId, cancel }, call);
  }

  /** Removes a live or dead node once its replicas have been copied elsewhere. */
  async removeNode(
    node: number,
    options: { readonly replaceWith?: number | undefined } & DestructiveOptions = {},
  ): Promise<readonly MoveStatus[]> {
    checkOptions(this.#connection.reporter, 'admin.removeNode()', options, REMOVE_NODE_OPTIONS);
    const replacement = options.replaceWith !== undefined && { replaceWith: options.replaceWith as NodeId };
    const change = { kind: 'removeNode', node: node as NodeId, ...replacement } as const;
    return (await operate(this.#connection, { call: 'changeCluster', change }, options)).moves;
  }

  /** Spreads replicas and leaders evenly, and returns the planned moves. `dryRun` starts none of them. */
  async rebalance(options: { readonly dryRun?: boolean } & CallOptions = {}): Promise<readonly MoveStatus[]> {
    checkOptions(this.#connection.reporter, 'admin.rebalance()', options, REBALANCE_OPTIONS);
    const { dryRun = false, ...call } = options;
    return this.#change({ kind: 'rebalance', dryRun }, call);
  }

  /**
   * Limits how fast each node sends, and how fast it receives, the backlog of partitions that move. It takes effect at
   * once and stays until it is changed. {@link describeCluster} lists the throttles.
   * @param bytesPerSecond 0 pauses the copies, and null removes the limit.
   * @param options `node` sets that node's own rate. Without it, the call sets the default for nodes that have none.
   */
  async throttleMoves(
    bytesPerSecond: number | null,
    options: { readonly node?: number } & CallOptions = {},
  ): Promise<void> {
    checkOptions(this.#connection.reporter, 'admin.throttleMoves()', options, callOptions('node'));
    const { node, ...call } = options;
    if (bytesPerSecond !== null && !(Number.isSafeInteger(bytesPerSecond) && bytesPerSecond >= 0))
      throw invalidOption(`bytesPerSecond is ${bytesPerSecond}; give an integer from 0, or null`);
    const rate = bytesPerSecond ?? NO_THROTTLE;
    await this.#change({ kind: 'throttle', ...(node !== undefined && { node }), send: rate, receive: rate }, call);
  }

  /** Continues a partition group that has lost its quorum with its live replicas. Acknowledged data may be lost. */
  async recoverGroup(group: number, options: DestructiveOptions = {}): Promise<void> {
    checkOptions(this.#connection.reporter, 'admin.recoverGroup()', options, LENIENT_DESTRUCTIVE_OPTIONS);
    await operate(this.#connection, { call: 'changeCluster', change: { kind: 'recover', group } }, options);
  }

  async #change(change: ClusterChange, options: CallOptions): Promise<readonly MoveStatus[]> {
    return (await this.#connection.call({ call: 'changeCluster', change }, options)).moves;
  }

  async #partitionId(topic: string, index: number, options: CallOptions): Promise<PartitionId> {
    const { partitions } = await this.#topics.refresh(topic, options);
    const partition = partitions[index];
    if (partition !== undefined) return partition;
    throw new CallboardError(
      'UNKNOWN_PARTITION',
      `topic ${topic} has ${partitions.length} partitions; partition ${index} does not exist`,
    );
  }

  /** Checks the options of a method that has only those of any call, and sends its request. */
  #call<R extends Request>(method: string, request: R, options?: CallOptions): Promise<ReplyOf<R['call']>> {
    checkOptions(this.#connection.reporter, `admin.${method}()`, options, CALL_OPTIONS);
    return this.#connection.call(request, options);
  }
}

function named(
  places: readonly GroupPartitions[],
  names: ReadonlyMap<TopicIdPartition['topic'], string>,
): readonly TopicPartition[] {
  return places.flatMap(({ topic, partitions }) =>
    partitions.map((partition) => ({ topic: names.get(topic) ?? `#${topic}`, partition })),
  );
}
