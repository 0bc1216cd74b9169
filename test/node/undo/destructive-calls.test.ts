/**
 * Goes through every call that can destroy something, without the client library's help. A new destructive call, or a new
 * action of one, needs an entry in `SCENARIOS` before this file compiles.
 */
import { isDeepStrictEqual } from 'node:util';
import anyTest, { type ExecutionContext } from 'ava';
import { id, type NodeId, type Offset, type PartitionIndex } from '../../../src/model/ids.ts';
import { newUndoId } from '../../../src/model/operations/undo.ts';
import { parseHandle, type ScheduleHandle } from '../../../src/model/queues/schedule.ts';
import { alterShareGroupOffsets } from '../../../src/protocols/kafka/calls/alter-share-group-offsets.ts';
import { deleteRecords } from '../../../src/protocols/kafka/calls/delete-records.ts';
import { deleteShareGroupOffsets } from '../../../src/protocols/kafka/calls/delete-share-group-offsets.ts';
import { incrementalAlterConfigs } from '../../../src/protocols/kafka/calls/incremental-alter-configs.ts';
import { offsetDelete } from '../../../src/protocols/kafka/calls/offset-delete.ts';
import { CALLS, type DestructiveCallName, effectOf, type RequestOf } from '../../../src/requests/request.ts';
import { type Reply, realSite, type Site, simulatedSite } from '../../support/destruction-sites.ts';
import { caughtUp, site as openSite, recordsIn } from '../../support/mirror/support.ts';
import { PASSWORD } from '../../support/secure-node.ts';
import { until } from '../../support/until.ts';

type Switch = (isOn: boolean) => Promise<unknown>;

interface Scenario<Call extends DestructiveCallName = DestructiveCallName> {
  readonly request: RequestOf<Call>;
  /** The resource of its audit entry. */
  readonly subject: string;
  /** Default: the call's name. */
  readonly operation?: string;
  /** Reads what the request changes. */
  state(): unknown;
  readonly hasUndo: boolean;
  /** Each of these alone refuses the request. */
  readonly protections?: readonly Switch[];
  /** Makes the real request, if the native protocol does not carry it out. */
  send?(): Promise<unknown>;
  /** Default: the node. */
  readonly site?: Site;
}

/** Prepares something with the given name for the request to destroy. */
type Setup<Call extends DestructiveCallName> = (name: string) => Promise<Scenario<Call>>;
type ActionOf<R> = R extends { action: infer A extends string }
  ? A
  : R extends { change: { kind: infer A extends string } }
    ? A
    : never;
/** The test checks that the call's record agrees. */
const HARMLESS = 'harmless';
type Setups<Call extends DestructiveCallName> = Setup<Call> | readonly Setup<Call>[];
type Scenarios = {
  readonly [Call in DestructiveCallName]: [ActionOf<RequestOf<Call>>] extends [never]
    ? Setups<Call>
    : Record<ActionOf<RequestOf<Call>>, Setups<Call> | typeof HARMLESS>;
};
const harmless = <A extends string>(...actions: A[]) =>
  Object.fromEntries(actions.map((action) => [action, HARMLESS])) as Record<A, typeof HARMLESS>;

const test = anyTest.serial;
const node = await realSite();
/** The other end of the mirrors. */
const peer = await openSite();
anyTest.after.always(() => Promise.all([node.stop(), peer.stop()]));
const { client, api, kafka, rabbitmq } = node;
const [admin, access] = [client.admin(), client.access()];
const partition = id<PartitionIndex>(0);

const orGone = <T>(reading: Promise<T>) =>
  reading.catch((error) => (/^UNKNOWN_|: 404 /.test(error.code ?? error.message) ? 'gone' : Promise.reject(error)));
const undoId = () => newUndoId(crypto.randomUUID());

const protectTopic =
  (name: string): Switch =>
  (isOn) =>
    admin.alterTopic(name, { settings: { protected: isOn } });
const protectQueue =
  (name: string): Switch =>
  (isOn) =>
    admin.queues.alter(name, { protected: isOn });
const protectAmqp =
  (vhost: string, name: string): Switch =>
  (isOn) =>
    rabbitmq(`PUT /policies/${vhost}/${name}`, { pattern: `^${name}$`, definition: { protected: isOn } });

/** A protected native queue and a protected AMQP queue, which exist only while they need the topic's records. */
const protectReaders = (name: string): Switch[] => [
  async (isOn) => {
    if (isOn) await admin.queues.declare(name, { topics: name });
    await protectQueue(name)(isOn);
    if (!isOn) await admin.queues.delete(name);
  },
  async (isOn) => {
    await protectAmqp('%2F', name)(isOn);
    if (!isOn) return rabbitmq(`DELETE /queues/%2F/${name}`);
    await admin.alterTopic(name, { settings: { amqpExchange: name } });
    await rabbitmq(`PUT /queues/%2F/${name}`, { durable: true });
    await rabbitmq(`PUT /exchanges/%2F/${name}`, { type: 'topic', durable: true });
    await rabbitmq(`POST /bindings/%2F/e/${name}/q/${name}`, { routing_key: '#' });
    await api.send(name, ['bound']);
    return until(async () => (await api(`GET /amqp/queue?name=${name}`)).ready === 1);
  },
];

async function topic(name: string) {
  const { id } = await admin.createTopic(name);
  await api.send(name, ['a', 'b', 'c']);
  const read = async () => [(await admin.describeTopic(name)).topic.settings, await recordsIn(client, name)];
  const protections = [protectTopic(name), ...protectReaders(name)];
  return { id, subject: `topic:${name}`, state: () => orGone(read()), protections, hasUndo: true };
}

async function group(name: string) {
  const { id } = await topic(name);
  await api(`POST /groups/${name}/commit`, { topic: name, cursor: '0:1' });
  const read = async () => (await admin.describeGroup(name)).partitions.map(({ committed }) => committed);
  return { place: { topic: id, partition }, subject: `group:${name}`, state: () => orGone(read()), hasUndo: true };
}

async function declaredQueue(name: string) {
  const parts = async () => (await client.call({ call: 'listQueues', name })).queues;
  const { queue } = await until(async () => (await parts()).find(({ ready }) => ready > 0));
  const state = async () => (await parts()).map(({ ready }) => ready);
  return { queue, subject: `group:${name}`, state, protections: [protectQueue(name)], hasUndo: true };
}

async function queue(name: string) {
  await topic(name);
  await admin.queues.declare(name, { topics: name });
  return declaredQueue(name);
}

/** A protected queue gives up single messages. */
const jobChange =
  (action: 'cancel' | 'remove'): Setup<'changeMessage'> =>
  async (name) => {
    const job = await client.jobs(name).add('send', {});
    const { queue, ...rest } = await declaredQueue(name);
    return {
      ...rest,
      protections: [],
      hasUndo: action === 'remove',
      request: { call: 'changeMessage', queue, action, id: job.id, undo: undoId() },
    };
  };

async function vhost(name: string) {
  await rabbitmq(`PUT /vhosts/${name}`);
  await rabbitmq(`PUT /exchanges/${name}/${name}`, { type: 'fanout', durable: true });
  await rabbitmq(`PUT /queues/${name}/${name}`, { durable: true });
  await rabbitmq(`POST /bindings/${name}/e/${name}/q/${name}`, { routing_key: '' });
  const message = { routing_key: '', properties: { delivery_mode: 2 }, payload: 'a', payload_encoding: 'string' };
  await rabbitmq(`POST /exchanges/${name}/${name}/publish`, message);
  const read = () =>
    api(`GET /amqp/queue?vhost=${name}&name=${name}`).then(({ ready, bindings }) => ({ ready, bindings }));
  await until(async () => (await read()).ready === 1);
  return { state: () => orGone(read()), protections: [protectAmqp(name, name)] };
}

/** The coordinator audits these changes under AMQP's names. */
const amqpChange =
  (change: string, operation: string): Setup<'amqp'> =>
  async (name) => {
    const json = JSON.stringify({ changes: [{ change, name, ifUnused: false, ifEmpty: false }] });
    const [type] = operation.split('.');
    return {
      ...(await vhost(name)),
      request: { call: 'amqp', action: 'change', name, json },
      operation: `amqp.${operation}`,
      subject: `${type}:/${name}/${name}`,
      hasUndo: type === 'queue',
      ...(type === 'exchange' && { protections: [] }),
    };
  };

async function user(name: string) {
  await node.addUser(name, `all topic ${name}`);
  const state = async () => [(await access.users()).map((one) => one.name), await access.rules(), await access.bans()];
  return { subject: `user:${name}`, state, hasUndo: false };
}

const mirrorRequest = (action: 'resume' | 'reverse' | 'delete', name: string, options: object) => ({
  request: { call: 'mirror', action, name, options: JSON.stringify(options) } as const,
  subject: `mirror:${name}`,
  state: async () => [
    (await admin.mirrors.list()).map((one) => [one.name, one.state === 'paused']),
    await orGone(recordsIn(client, name)),
  ],
  hasUndo: false,
});

async function mirrorFromPeer(name: string): Promise<void> {
  await peer.send(name, 'a');
  await admin.mirrors.create(name, { from: peer.from, topics: [name] });
  await until(async () => (await recordsIn(client, name)).length > 0, { retryErrors: true });
}

const SCENARIOS: Scenarios = {
  deleteTopic: async (name) => ({ ...(await topic(name)), request: { call: 'deleteTopic', name } }),
  emptyTopic: async (name) => ({ ...(await topic(name)), request: { call: 'emptyTopic', name } }),
  async deleteArchive(name) {
    const rest = await topic(name);
    await admin.alterTopic(name, { settings: { archive: true } });
    const state = async () => (await api(`GET /archives/${name}/messages`)).items.length;
    await until(async () => (await state()) === 3, { retryErrors: true });
    return { ...rest, state, protections: [protectTopic(name)], request: { call: 'deleteArchive', name } };
  },
  alterTopic: [
    // By default, an age limit waits for queues.
    async (name) => ({
      ...(await topic(name)),
      protections: [protectTopic(name)],
      request: { call: 'alterTopic', name, settings: { retentionMs: 1 } },
    }),
    async (name) => ({
      ...(await topic(name)),
      request: { call: 'alterTopic', name, settings: { retentionMs: 1, keepUnconsumed: false } },
    }),
  ],
  alterSettings: async (name) => ({
    ...(await topic(name)),
    protections: [protectTopic(name)],
    request: { call: 'alterSettings', changes: [{ key: 'topics.retentionMs', value: '1' }] },
    subject: 'setting:topics.retentionMs',
  }),
  async alterDefaults(name) {
    const configs = [{ name: 'log.retention.ms', configOperation: 0, value: '1' }];
    const resources = [{ resourceType: 4, resourceName: '', configs }];
    return {
      ...(await topic(name)),
      protections: [protectTopic(name)],
      request: { call: 'alterDefaults', change: { scope: 'all', settings: { retentionMs: 1 } } },
      send: () => kafka((wire) => wire.request(incrementalAlterConfigs, 1, { resources, validateOnly: false })),
      subject: 'topicDefault:retentionMs',
    };
  },
  async deleteRecords(name) {
    const { id: topicId, ...rest } = await topic(name);
    const topics = [{ name, partitions: [{ partitionIndex: 0, offset: -1 }] }];
    return {
      ...rest,
      // The fourth record is that of the AMQP queue.
      request: { call: 'deleteRecords', parts: [{ topic: topicId, partition, before: id<Offset>(4) }] },
      send: () => kafka((wire) => wire.request(deleteRecords, 1, { topics, timeoutMs: 30_000 })),
      hasUndo: false,
    };
  },

  deleteGroup: async (name) => ({ ...(await group(name)), request: { call: 'deleteGroup', group: name } }),
  async resetGroup(name) {
    const { place, ...rest } = await group(name);
    return { ...rest, request: { call: 'resetGroup', group: name, places: [{ ...place, to: 'end' }] } };
  },
  async dropOffsets(name) {
    const { place, ...rest } = await group(name);
    const topics = [{ name, partitions: [{ partitionIndex: 0 }] }];
    const send = () => kafka((wire) => wire.request(offsetDelete, 0, { groupId: name, topics }));
    return { ...rest, request: { call: 'dropOffsets', group: name, places: [place] }, send };
  },

  dropQueue: async (name) => ({ ...(await queue(name)), request: { call: 'dropQueue', name } }),
  purgeQueue: (name) => queue(name).then(({ queue, ...rest }) => ({ ...rest, request: { call: 'purgeQueue', queue } })),
  resetQueue: (name) =>
    queue(name).then(({ queue, ...rest }) => ({ ...rest, request: { call: 'resetQueue', queue, to: 'end' } })),
  removeMessages: (name) =>
    queue(name).then(({ queue, ...rest }) => ({
      ...rest,
      request: { call: 'removeMessages', queue, positions: [0, 1], undo: undoId() },
    })),
  changeMessage: { ...harmless('retry'), cancel: jobChange('cancel'), remove: jobChange('remove') },
  async deleteQueue(name) {
    await topic(name);
    const share = { groupId: name, topics: [{ topicName: name, partitions: [{ partitionIndex: 0, startOffset: 1 }] }] };
    await kafka((wire) => wire.request(alterShareGroupOffsets, 0, share));
    const { queue, ...rest } = await declaredQueue(name);
    const send = () => kafka((wire) => wire.request(deleteShareGroupOffsets, 0, share));
    return { ...rest, request: { call: 'deleteQueue', queue }, send };
  },

  amqp: {
    ...harmless('vhosts', 'write', 'report', 'publish', 'get'),
    change: [
      amqpChange('purge', 'queue.purge'),
      amqpChange('deleteQueue', 'queue.delete'),
      amqpChange('deleteExchange', 'exchange.delete'),
    ],
    clear: async (name) => ({
      ...(await vhost(name)),
      request: { call: 'amqp', action: 'clear', name, json: '{}' },
      subject: `vhost:${name}`,
      hasUndo: false,
    }),
  },
  async deleteMqttSession(clientId) {
    await node.withMqtt(clientId, (mqtt) => mqtt.subscribeAsync(clientId, { qos: 1 }));
    return {
      request: { call: 'deleteMqttSession', clientId },
      subject: `mqttClient:${clientId}`,
      state: async () => (await client.call({ call: 'mqttSession', clientId })).session?.subscriptions,
      hasUndo: false,
    };
  },
  async deleteMqttRetained(filter) {
    await node.withMqtt(filter, (mqtt) => mqtt.publishAsync(filter, 'a', { qos: 1, retain: true }));
    const state = async () => (await client.call({ call: 'mqttRetained', filter, after: '', limit: 1 })).total;
    await until(state);
    return { request: { call: 'deleteMqttRetained', filter }, subject: `mqtt:${filter}`, state, hasUndo: false };
  },
  async cancelScheduled(name) {
    const { subject } = await topic(name);
    const { handle } = await client.schedule({ topic: name, value: 'later' }, { delayMs: '1d' });
    const request = { call: 'cancelScheduled', ...(parseHandle(handle) as ScheduleHandle) } as const;
    return { request, subject, state: () => admin.scheduled.list({ topic: name }), hasUndo: false };
  },
  async removeRepeat(name) {
    const { id, subject } = await topic(name);
    await client.schedule({ topic: name, value: 'tick' }, { name, everyMs: '1d' });
    return {
      request: { call: 'removeRepeat', topic: id, name },
      subject,
      state: () => admin.repeats.list({ topic: name }),
      hasUndo: false,
    };
  },

  deleteUser: async (name) => ({ ...(await user(name)), request: { call: 'deleteUser', name } }),
  async alterAcls(name) {
    const rest = await user(name);
    const remove = (await access.rules()).filter((one) => one.user === name);
    return { ...rest, request: { call: 'alterAcls', add: [], remove } };
  },
  async alterBan(name) {
    await access.ban({ type: 'user', name });
    return {
      request: { call: 'alterBan', ban: { type: 'user', name, until: 0 } },
      subject: `user:${name}`,
      state: () => access.bans(),
      hasUndo: false,
    };
  },
  async delegations(name) {
    const [rest] = await Promise.all([user(name), topic(name)]);
    await using own = await node.connectAs(name);
    await own.schedule({ topic: name, value: 'tick' }, { name, everyMs: '1d' });
    return {
      ...rest,
      request: { call: 'delegations', endUser: name },
      state: () => admin.repeats.list({ topic: name }),
    };
  },
  undo: {
    ...harmless('offer', 'list', 'apply'),
    async forget(name) {
      await topic(name);
      const id = (await admin.deleteTopic(name)).undo?.id ?? '';
      return {
        request: { call: 'undo', action: 'forget', id },
        subject: `undo:${id}`,
        state: node.undoIds,
        hasUndo: false,
      };
    },
  },

  checkActors: {
    ...harmless('requestIds', 'set', 'migrate', 'skip'),
    // The call only admits the deletion, which the library then sends to the plugin as a message.
    async delete(key) {
      const [name, actors] = ['accounts', client.actors('accounts')];
      await Promise.all([admin.createTopic('payments'), admin.createTopic('effects')]);
      await admin.addPlugin('accounts.ts');
      await actors.ask(key, { id: 1 }, { timeoutMs: 60_000 });
      const state = async () => (await actors.state(key))?.state;
      await until(state);
      return {
        request: { call: 'checkActors', name, action: 'delete', key },
        send: () => actors.delete(key),
        subject: `plugin:${name}`,
        state,
        hasUndo: false,
      };
    },
  },
  plugins: {
    ...harmless('list', 'reload', 'disable', 'enable', 'add'),
    async remove() {
      await admin.createTopic('payments', { ifNotExists: true });
      await admin.addPlugin('totals.ts');
      const state = async () => (await admin.listPlugins()).map(({ name }) => name);
      return {
        request: { call: 'plugins', action: 'remove', name: 'totals' },
        subject: 'plugin:totals',
        state,
        hasUndo: false,
      };
    },
  },

  mirror: {
    ...harmless('list', 'status', 'verify', 'wait', 'create', 'alter', 'pause', 'promote'),
    async resume(name) {
      await mirrorFromPeer(name);
      await admin.mirrors.pause(name);
      return mirrorRequest('resume', name, { skipMissing: true });
    },
    async reverse(name) {
      await topic(name);
      await peer.mirrors.create(name, {
        from: [node.broker],
        topics: [name],
        sasl: { user: 'admin', password: PASSWORD },
      });
      await caughtUp(peer.client, name);
      await peer.mirrors.promote(name, { force: true });
      await api.send(name, ['never copied']);
      return mirrorRequest('reverse', name, { from: peer.from, topics: [name], discard: true });
    },
    async delete(name) {
      await mirrorFromPeer(name);
      return mirrorRequest('delete', name, { topics: 'delete' });
    },
  },
  changeCluster: {
    ...harmless('move', 'transfer', 'preferLeaders', 'rebalance', 'drain', 'throttle'),
    async removeNode() {
      const site = simulatedSite();
      return {
        site,
        request: { call: 'changeCluster', change: { kind: 'removeNode', node: id<NodeId>(4) } },
        subject: 'node:4',
        state: () => [...site.cluster.state.nodes.values()].map(({ state }) => state),
        hasUndo: false,
      };
    },
    async recover(name) {
      const site = simulatedSite();
      const group = await site.loseOnlyReplica(name);
      return {
        site,
        request: { call: 'changeCluster', change: { kind: 'recover', group } },
        subject: `partitionGroup:${group}`,
        state: () => site.cluster.state.groups.get(group)?.rebuilding,
        hasUndo: false,
      };
    },
  },
};

async function check(t: ExecutionContext, scenario: Scenario): Promise<void> {
  const { request, state, site = node, operation = request.call, send = () => site.call(request) } = scenario;
  const dryRun = () => site.call({ ...request, validateOnly: true });
  const snapshot = async () => ({ state: await state(), undoIds: await site.undoIds() });
  t.is(effectOf(request), 'destroy');

  for (const [index, protect] of (scenario.protections ?? []).entries()) {
    await protect(true);
    const before = await snapshot();
    const refused = { message: /protected|POLICY_VIOLATION/ };
    await t.throwsAsync(dryRun, refused, `protection ${index} refuses the dry run`);
    await t.throwsAsync(send, refused, `protection ${index} refuses the request`);
    t.deepEqual(await snapshot(), before, 'a refusal changes nothing');
    await protect(false);
  }

  const [before, { length: logged }] = [await snapshot(), await site.auditLog()];
  t.truthy((await dryRun()).impact, 'a dry run reports its impact');
  t.deepEqual(await snapshot(), before, 'a dry run changes nothing');

  const reply = await send();
  await until('the change', async () => !isDeepStrictEqual(await state(), before.state));
  // The log keeps its order, so an entry of the dry run would be there by now.
  const entries = async () => (await site.auditLog()).slice(logged).filter((entry) => entry.operation === operation);
  const audited = await until('the audit entry', entries, { accept: ({ length }) => length > 0 });
  t.deepEqual(
    audited.map(({ user, resource, error }) => ({ user, resource, error })),
    [{ user: 'admin', resource: scenario.subject, error: undefined }],
  );

  const kept = (await site.undoIds()).filter((id) => !before.undoIds.includes(id));
  t.is(kept.length, Number(scenario.hasUndo), 'the number of new undo entries');
  if (!scenario.send) t.is((reply as Reply).impact?.undo?.id, kept[0]);
  for (const id of kept) {
    await site.call({ call: 'undo', action: 'apply', id });
    await until('the earlier state', state, {
      accept: (now) => isDeepStrictEqual(now, before.state),
    });
  }
}

type AnySetups = Setups<DestructiveCallName>;

function declare(title: string, setups: AnySetups): void {
  for (const [index, setup] of [setups].flat().entries()) {
    const name = `${title.replace(' ', '-').toLowerCase()}-${index + 1}`;
    test(`${title} has a dry run, an audit entry, and its protection and undo (${index + 1})`, async (t) =>
      check(t, await setup(name)));
  }
}

for (const [call, entry] of Object.entries(SCENARIOS))
  if (typeof entry === 'function' || Array.isArray(entry)) declare(call, entry as AnySetups);
  else
    for (const [action, setups] of Object.entries(entry))
      if (setups !== HARMLESS) declare(`${call} ${action}`, setups as AnySetups);

test('every destructive call has a scenario, and no action without one can destroy', (t) => {
  const destructive = Object.entries(CALLS).flatMap(([call, record]) => ('isDestructive' in record ? call : []));
  t.deepEqual(Object.keys(SCENARIOS).sort(), destructive.sort());
  for (const [call, entry] of Object.entries(SCENARIOS))
    for (const [action, setups] of Object.entries(entry))
      if (setups === HARMLESS)
        t.not(effectOf({ call, action, change: { kind: action } } as never), 'destroy', `${call} ${action}`);
});
