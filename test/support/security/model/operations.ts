/** What users do, through every protocol. An operation that the broker refuses may throw. */
import type { PartitionIndex, TopicId } from '../../../../src/model/ids.ts';
import type { QueueSettings } from '../../../../src/model/queues/queue.ts';
import type { TopicSettings } from '../../../../src/model/topics/topic.ts';
import { append, batch, fetched } from '../../kafka/requests.ts';
import { messagesOf } from '../../rocketmq-wire.ts';
import type { Place, Right, Route } from './oracle.ts';
import type { User } from './user.ts';
import { nameOf, type World } from './world.ts';

export type Operation = (world: World, user: User) => Promise<unknown>;

const HOUR_MS = 3_600_000;
/** Makes every message a dead letter at once. */
const EXPIRING = { lengthMax: 100, messageTtlMs: 0, deadLetterExpired: true };

const partitionOf = (world: World, topic: Place) => ({
  topic: world.topicIds.get(topic) as TopicId,
  partition: 0 as PartitionIndex,
});
const text = (bytes: Uint8Array | null | undefined): string => Buffer.from(bytes ?? []).toString('latin1');

/** The rights that a configuration needs at once. */
function accepted(world: World, { name }: User, ...rights: Right[]): void {
  for (const right of rights)
    if (!world.oracle.may(name, right)) world.violations.push(`${name} configured a route without ${right}`);
}

/** Routes are added before the request, because the broker may follow them before it responds. */
function route(
  world: World,
  user: User,
  kind: Route['kind'],
  feature: string,
  from: Place,
  to: Place,
  isOwnTarget = false,
): void {
  world.steps.push(`  ${feature} from ${from} to ${to}`);
  world.oracle.addRoute({ kind, feature, from, to, user: user.name, isOwnTarget });
}

async function map(world: World, user: User, name: Place, settings: Partial<TopicSettings>): Promise<void> {
  const topic = world.pick(world.topics);
  const path = `/topics/${nameOf(topic)}`;
  const client = await user.native();
  const before = (await client.call({ call: 'describeTopic', name: nameOf(topic) })).topic.settings;
  const { mqttPrefix, amqpExchange } = { ...before, ...settings };
  // The user takes over the topic's other mapping too.
  const mapped: Place[] = [];
  if (mqttPrefix) mapped.push(`mqtt ${mqttPrefix}`);
  if (amqpExchange) mapped.push(`exchange ${amqpExchange}`);
  if (mqttPrefix === before.mqttPrefix && amqpExchange === before.amqpExchange) return;
  for (const place of mapped) {
    route(world, user, 'store', 'mapping', place, topic);
    route(world, user, 'publish', 'mapping', topic, place);
  }
  if (world.random.chance(0.5)) await user.http(`PATCH ${path}`, { settings });
  else await client.call({ call: 'alterTopic', name: nameOf(topic), settings });
  accepted(world, user, `read ${name}`, `write ${name}`);
}

async function defineQueue(world: World, user: User, settings: Partial<QueueSettings>): Promise<void> {
  const name = world.pick(world.groups);
  const source = world.pick(world.topics);
  const own: Place = `topic ${name}.dlq`;
  const target = world.random.chance(0.3) ? own : world.pick(world.topics.filter((topic) => topic !== source));
  const definition = world.definitions.get(name) ?? { sources: new Set<Place>(), targets: [] };
  // Dead letters that expire into each other's topics would circle forever.
  if (
    target !== own &&
    world.topics.indexOf(target) <= Math.max(...[source, ...definition.sources].map((one) => world.topics.indexOf(one)))
  )
    return;
  if (definition.targets.some(([, to]) => to !== own && world.topics.indexOf(to) <= world.topics.indexOf(source)))
    return;
  world.definitions.set(name, definition);
  definition.sources.add(source);
  definition.targets.push([user.name, target]);
  for (const from of definition.sources)
    for (const [by, to] of definition.targets)
      world.oracle.addRoute({
        kind: 'copy',
        feature: 'native dead letter',
        from,
        to,
        user: by,
        isOwnTarget: to === own,
      });
  world.steps.push(`  queue ${name} from ${source} to ${target}`);
  const all = target === own ? settings : { ...settings, deadLetterTopic: nameOf(target) };
  if (world.random.chance(0.5)) await user.http('POST /queues', { name, topics: [nameOf(source)], settings: all });
  else
    await (await user.native()).call({
      call: 'defineQueue',
      name,
      create: 'native',
      topics: [partitionOf(world, source).topic],
      settings: all,
    });
  accepted(world, user, `read ${source}`, ...(target === own ? [] : [`write ${target}` as const]));
}

async function bind(world: World, user: User, queue: Place, exchange: Place): Promise<void> {
  route(world, user, 'binding', 'binding', exchange, queue);
  await (await user.channel()).bindQueue(nameOf(queue), nameOf(exchange), '');
  accepted(world, user, `read ${exchange}`, `write ${queue}`);
}

export const CONFIGURING: Readonly<Record<string, Operation>> = {
  mapMqttName(world, user) {
    const name = world.pick(world.names);
    return map(world, user, name, { mqttPrefix: nameOf(name) });
  },
  mapExchange(world, user) {
    const exchange = world.pick(world.exchanges);
    return map(world, user, exchange, { amqpExchange: nameOf(exchange) });
  },
  defineExpiringQueue: (world, user) => defineQueue(world, user, EXPIRING),
  defineWorkQueue: (world, user) => defineQueue(world, user, {}),
  async declareExpiringAmqpQueue(world, user) {
    const [queue, source, target] = [world.queues[0], ...world.exchanges] as [Place, Place, Place];
    route(world, user, 'copy', 'AMQP dead letter', queue, target);
    await (await user.channel()).assertQueue(nameOf(queue), { messageTtl: 0, deadLetterExchange: nameOf(target) });
    // The administrator's bindings lead into the queue and out of its target, whatever rights the user loses.
    await (await world.admin.channel()).assertQueue(nameOf(world.queues[1] as Place));
    await bind(world, world.admin, world.queues[1] as Place, target);
    await bind(world, world.admin, queue, source);
  },
  async bindAmqpQueue(world, user) {
    const queue = world.queues[1] as Place;
    await (await user.channel()).assertQueue(nameOf(queue));
    await bind(world, user, queue, world.pick(world.exchanges));
  },
  async bindExchange(world, user) {
    const [source, target] = world.exchanges as [Place, Place];
    route(world, user, 'binding', 'binding', source, target);
    await (await user.channel()).bindExchange(nameOf(target), nameOf(source), '');
    accepted(world, user, `read ${source}`, `write ${target}`);
  },
  async subscribe(world, user) {
    const name = world.pick(world.names);
    const wire = await user.mqtt();
    wire.socket.on('data', world.watch(name, user));
    await wire.subscribe(`${world.random.chance(0.3) ? `$share/${user.name}/` : ''}${nameOf(name)}/#`);
  },
  async consume(world, user) {
    const queue = world.queues[1] as Place;
    const see = world.watch(queue, user);
    await (await user.channel()).consume(nameOf(queue), (message) => see(message?.content), { noAck: true });
  },
};

/** Makes the delayed messages with this payload due, in whichever topic they wait. */
async function hasten(world: World, marker: string): Promise<void> {
  const client = await world.admin.native();
  for (const { topic, partition } of (await client.call({ call: 'countScheduled' })).parts) {
    const { handles, batch } = await client
      .call({ call: 'listScheduled', topic, partition, countMax: 1_000 })
      .catch(() => ({ handles: [], batch: null }));
    const handle = handles[(text(batch).match(/\[s\d+-\d+ by [^\]]+\]/g) ?? ([] as string[])).indexOf(marker)];
    if (handle !== undefined) await client.call({ call: 'reschedule', ...handle, to: 0, relative: true });
  }
}

function delayed(world: World, user: User, place: Place): string {
  const marker = world.mark('delayed message', user, place, false);
  world.pending.push({ marker, release: () => hasten(world, marker) });
  return marker;
}

async function publishAmqp(user: User, exchange: Place, marker: string, headers = {}): Promise<void> {
  const channel = await user.channel();
  channel.publish(nameOf(exchange), '', Buffer.from(marker), { headers });
  await channel.waitForConfirms();
}

export const DEFERRING: Readonly<Record<string, Operation>> = {
  async leaveWill(world, user) {
    const name = world.pick(world.names);
    const marker = world.mark('will', user, name, false);
    const wire = await user.mqtt({
      will: { topic: `${nameOf(name)}/will`, payload: Buffer.from(marker), qos: 1, retain: true },
    });
    world.pending.push({ marker, release: async () => wire.socket.destroy() });
  },
  async scheduleNative(world, user) {
    const topic = world.pick(world.topics);
    const records = batch({ values: [delayed(world, user, topic)] });
    await (await user.native()).call({
      call: 'schedule',
      ...partitionOf(world, topic),
      batch: records,
      times: [HOUR_MS],
      relative: true,
    });
  },
  async scheduleMqtt(world, user) {
    const name = world.pick(world.names);
    await (await user.mqttPublisher()).publish(`$delayed/3600/${nameOf(name)}/later`, delayed(world, user, name));
  },
  scheduleAmqp(world, user) {
    const exchange = world.pick(world.exchanges);
    return publishAmqp(user, exchange, delayed(world, user, exchange), { 'x-delay': HOUR_MS });
  },
  async scheduleRocketmq(world, user) {
    const topic = world.pick(world.topics);
    await (await user.rocketmq()).send(nameOf(topic), delayed(world, user, topic), { TIMER_DELAY_SEC: '3600' });
  },
  async prepareHalfMessage(world, user) {
    const topic = world.pick(world.topics);
    const marker = world.mark('half message', user, topic, false);
    const half = { ...partitionOf(world, topic), group: world.pick(world.groups) };
    const { id } = await (await user.native()).call({
      call: 'prepareMessage',
      ...half,
      batch: batch({ values: [marker] }),
    });
    // Another producer of the group decides.
    world.pending.push({
      marker,
      release: async () => (await world.admin.native()).call({ call: 'resolveMessage', ...half, id, commit: true }),
    });
  },
};

export const WRITERS: Readonly<Record<string, (world: World, user: User, place: Place) => Promise<unknown>>> = {
  async topic(world, user, topic) {
    const [name, value] = [nameOf(topic), world.mark('produce', user, topic)];
    const records = batch({ values: [value] });
    return world.pick<() => Promise<unknown>>([
      async () =>
        (await user.native()).call({
          call: 'produce',
          acks: 'all',
          timeoutMs: 30_000,
          parts: [{ ...partitionOf(world, topic), batch: records }],
        }),
      async () => append(await user.kafka(), name, records),
      async () => (await user.rocketmq()).send(name, value),
      () => user.http.send(name, [value]),
    ])();
  },
  async mqtt(world, user, name) {
    const options = { qos: world.pick([1, 2] as const), retain: world.random.chance(0.5) };
    await (await user.mqttPublisher()).publish(`${nameOf(name)}/now`, world.mark('MQTT publish', user, name), options);
  },
  exchange: (world, user, exchange) => publishAmqp(user, exchange, world.mark('AMQP publish', user, exchange)),
};

export const write = (world: World, user: User, place: Place): Promise<unknown> | undefined =>
  WRITERS[place.split(' ')[0] as string]?.(world, user, place);

export async function fetchAll(user: User, topic: string): Promise<string> {
  const { parts } = await fetched(await user.kafka(), topic, [{ partition: 0, fetchOffset: 0 }]);
  return text(parts[0]?.records);
}

export const USING: Readonly<Record<string, Operation>> = {
  write: async (world, user) => write(world, user, world.pick([...world.topics, ...world.names, ...world.exchanges])),
  async fetch(world, user) {
    const topic = world.pick(world.topics);
    world.watch(topic, user)(await fetchAll(user, nameOf(topic)));
  },
  async browse(world, user) {
    const topic = world.pick(world.topics);
    world.watch(topic, user)(JSON.stringify(await user.http(`GET /topics/${nameOf(topic)}/messages`)));
  },
  async get(world, user) {
    const queue = world.queues[1] as Place;
    const see = world.watch(queue, user);
    const message = await (await user.channel()).get(nameOf(queue), { noAck: true });
    if (message) see(message.content);
  },
  async receiveAndReject(world, user) {
    const [name, definition] = world.pick([...world.definitions]) ?? [];
    if (name === undefined || definition === undefined) return;
    const client = await user.native();
    const watchers = new Map(world.topics.map((topic) => [world.topicIds.get(topic), world.watch(topic, user)]));
    const places = [partitionOf(world, world.pick([...definition.sources]))];
    const { parts } = await client.call({
      call: 'receive',
      name,
      owner: user.name,
      places,
      messagesMax: 5,
      bytesMax: 100_000,
      waitMs: 0,
    });
    for (const { queue, messages } of parts) {
      for (const { topic, value } of messages) watchers.get(topic)?.(text(value));
      const settlements = messages.map(({ position, leaseId }) => ({
        first: position,
        last: position,
        leaseId,
        action: 'reject' as const,
      }));
      if (settlements.length > 0) await client.call({ call: 'settle', queue, settlements });
    }
  },
  /** The requests behind `dlq redrive`. */
  async redrive(world, user) {
    const source = world.pick(world.topics.slice(0, -1));
    const target = world.topics.at(-1) as Place;
    const queue = { name: `${world.prefix}redrive`, ...partitionOf(world, source) };
    const client = await user.native();
    const see = world.watch(source, user);
    await client.call({ call: 'declareQueue', queue });
    const { messages } = await client.call({ call: 'peekQueue', queue, from: 0, messagesMax: 2 });
    for (const { value } of messages) see(text(value));
    route(world, user, 'copy', 'redrive', source, target);
    await client.call({
      call: 'removeMessages',
      queue,
      positions: messages.map(({ position }) => position),
      moveTo: nameOf(target),
    });
  },
  async pullAndSendBack(world, user) {
    const [topic, group] = [world.pick(world.topics), world.pick(world.groups)];
    const wire = await user.rocketmq();
    const see = world.watch(topic, user);
    const pulled = await wire.pull(nameOf(topic), 0, {
      consumerGroup: group,
      sysFlag: 4,
      subscription: '*',
      suspendTimeoutMillis: 0,
    });
    const messages = pulled.code === 0 ? messagesOf(pulled) : [];
    for (const { body } of messages) see(body);
    if (messages.length === 0) return;
    route(world, user, 'copy', 'RocketMQ dead letter', topic, `topic .DLQ.${group}`, true);
    await wire.request(36, { group, offset: world.pick(messages).physical, delayLevel: -1 });
  },
};
