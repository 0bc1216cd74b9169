/** Injects a fault at every request of a stateful consumer in turn, and checks that its counts and output stay exact. */
import { EventEmitter, once } from 'node:events';
import test from 'ava';
import type { LedPartition } from '../../../actors/plugins/contract.ts';
import type { Message } from '../../../runtime/actor.ts';
import { System } from '../../../runtime/threads/system.ts';
import { connect } from '../../../src/client/index.ts';
import { fault } from '../../../src/model/faults.ts';
import { id, type NodeId } from '../../../src/model/ids.ts';
import { type Ask, Broker } from '../../../src/plugins/broker.ts';
import { defineActors } from '../../../src/plugins/index.ts';
import { SYSTEM_CLOCK } from '../../../src/plugins/worker/actor.ts';
import type { AnyPlugin } from '../../../src/plugins/worker/definition.ts';
import { committedMessages } from '../../../src/plugins/worker/records.ts';
import { RunningPlugin } from '../../../src/plugins/worker/running-plugin.ts';
import type { Cursor } from '../../../src/plugins/worker/tailer.ts';
import { readTexts } from '../../support/plugins.ts';
import { startNode } from '../../support/start.ts';
import { until } from '../../support/until.ts';

const NODE = id<NodeId>(1);
const LOST = { type: 'refused', fault: fault('UNAVAILABLE', 'injected') } as Message;
/** Two reads, of a batch each. */
const ROUNDS = [
  ['a', 'b', 'a'],
  ['a', 'reject', 'b'],
];
const RECORDS = ROUNDS.flat().length;

/** Starts a node, and returns the function through which its plugins reach its actors. */
async function start() {
  const { ask } = System.prototype;
  const systems = new Set<System>();
  System.prototype.ask = function (this: System, ...args: Parameters<System['ask']>) {
    systems.add(this);
    return ask.apply(this, args);
  } as System['ask'];
  const node = await startNode({ engine: 'memory', 'topics.partitions': 1 });
  System.prototype.ask = ask;
  const [system] = [...systems] as [System];
  const direct: Ask = (to, message) => system.ask(to, message);
  return { node, direct, client: await connect({ server: node.native }) };
}

const counter = (name: string, singleton: boolean): AnyPlugin => ({
  name,
  consume: {
    ...{ topics: name, store: true, singleton },
    handle(messages, { store, publish, reject }) {
      for (const message of messages) {
        const key = String(message.text());
        if (key === 'reject') reject(message);
        else
          void publish({ topic: `${name}.out`, value: `${key}${store.update<number>(key, (count = 0) => count + 1)}` });
      }
    },
  },
});

function processOf(definition: AnyPlugin, broker: Broker, clock = SYSTEM_CLOCK): RunningPlugin {
  const log = { debug: String, info: String, warn: String, error: String };
  const limits = { deadlineMs: 600_000, memoryBytes: 2 ** 29, transactionMs: 600_000 };
  return new RunningPlugin(
    { definition, options: {} },
    {
      ...{ broker, log, clock, keeper: { attempt: async () => undefined, keep: String } },
      options: { file: '', options: {}, node: NODE, onFailure: 'closed', ...limits },
      crash: (error) => void Promise.reject(error),
    },
  );
}

/** One process of the plugin. Its function consumes up to an offset, and opens a new cursor after each error. */
async function owner(definition: AnyPlugin, partition: LedPartition, ask: Ask) {
  const broker = new Broker(NODE, ask);
  const plugin = processOf(definition, broker);
  // The start makes requests too, at which the process may crash.
  const starting = plugin.start([]);
  const open = () => plugin.consumption?.open(partition, null);
  let cursor: Awaited<ReturnType<typeof open>>;
  return async (end: number): Promise<void> => {
    try {
      await starting;
      cursor ??= await open();
      while (cursor !== undefined && cursor.offset < end) {
        const { offset } = cursor;
        const read = await broker.partition<'records'>(partition.id, { type: 'read', offset, bytesMax: 1 });
        await cursor.advance(committedMessages(read, partition.topic.name, 0, offset), read.next);
      }
    } catch (error) {
      cursor = undefined;
      throw error;
    }
  };
}

let started: ReturnType<typeof start> | undefined;
test.after.always(async () => {
  await (await started)?.client.close();
  await (await started)?.node.stop();
});

const FAULTS = ['lost request', 'lost response', 'crash', 'zombie'] as const;

/** The node's topics are in memory, and the batches for such a topic are never logged with the decision. */
const FORMS = [
  { form: 'open', requestsMin: 15 },
  { form: 'logged', requestsMin: 12 },
] as const;

for (const [kind, { form, requestsMin }] of FAULTS.flatMap((kind) => FORMS.map((one) => [kind, one] as const)))
  test(`counts, output and dead letters of ${form} commits are exact with a ${kind} at each request`, async (t) => {
    started ??= start();
    const { direct, client } = await started;
    const producer = client.producer();
    const broker = new Broker(NODE, direct);
    const textsOf = async (name: string): Promise<string[]> => {
      const [log] = (await broker.topic(name)).partitions;
      const read = await broker.partition<'records'>(log as never, { type: 'read', offset: id(0), bytesMax: 2 ** 20 });
      t.is(read.next, read.end, `${name} has an open transaction`);
      return [...committedMessages(read, name, 0, id(0))].map(({ key, value }) => `${key ?? ''}${value}`);
    };
    for (let at = 1, isReached = true; isReached; at++) {
      const name = `${form}-${kind.replace(' ', '-')}-${at}`;
      for (const output of form === 'logged' ? [`${name}.out`, `plugin.${name}.dlq`] : [])
        await client.admin().createTopic(output, { settings: { engine: 'local' } });
      const definition = counter(name, at % 2 === 0);
      for (const round of ROUNDS) await producer.sendBatch(round.map((value) => ({ topic: name, value })));
      const topic = await broker.topic(name);
      const partition = { id: topic.partitions[0], index: 0, topic } as LedPartition;
      const steps = new EventEmitter();
      const [reached, released] = [once(steps, 'reached'), once(steps, 'released')];
      let requests = 0;
      const faulty: Ask = async (to, message) => {
        // Looking up a leader changes nothing, so a fault there equals one at the next request.
        if (message.type !== 'findLeader' && ++requests === at) {
          steps.emit('reached');
          if (kind === 'lost request') return LOST;
          if (kind === 'lost response') return direct(to, message).then(() => LOST);
        }
        if (requests >= at && (kind === 'crash' || kind === 'zombie')) await released;
        return direct(to, message);
      };
      const first = await owner(definition, partition, faulty);
      const ended = Promise.allSettled([first(RECORDS)]);
      isReached = await Promise.race([reached.then(() => true), ended.then(() => false)]);
      let last = first;
      if (kind === 'crash' || kind === 'zombie') {
        last = await owner(definition, partition, direct);
        await last(3);
      }
      if (kind !== 'crash') await Promise.all([ended, steps.emit('released')]);
      // A zombie that had not opened its transactional id yet has fenced its successor.
      await last(RECORDS).catch(() => last(RECORDS));
      const stateTopic = `plugin.${name}.state${at % 2 === 0 ? '' : `.${name}`}`;
      t.deepEqual(await textsOf(`${name}.out`), ['a1', 'b1', 'a2', 'a3', 'b2'], name);
      t.deepEqual(await textsOf(stateTopic), ['a2', 'b1', 'a3', 'b2'], name);
      t.deepEqual(await textsOf(`plugin.${name}.dlq`), ['reject'], name);
      t.is((await client.admin().describeGroup(`plugin.${name}`)).partitions[0]?.committed, RECORDS, name);
      if (!isReached) t.true(at > requestsMin, `${at} requests`);
    }
  });

test('a topic with a store per partition grows only after its state topic', async (t) => {
  started ??= start();
  const { client, direct } = await started;
  const admin = client.admin();
  for (const name of ['keyed', 'single']) {
    const topic = await client.producer().topic(name);
    const partition = { id: topic.partitions[0], topic, index: 0 } as LedPartition;
    // An earlier release has created the state topic without a mark.
    if (name === 'keyed')
      await admin.createTopic('plugin.keyed.state.keyed', { settings: { cleanup: 'compact', engine: 'local' } });
    await (await owner(counter(name, name === 'single'), partition, direct))(0);
  }
  await t.throwsAsync(admin.alterTopic('keyed', { partitions: 2 }), { message: /plugin\.keyed\.state\.keyed/ });
  for (const name of ['single', 'plugin.keyed.state.keyed', 'keyed']) await admin.alterTopic(name, { partitions: 2 });
});

test('an alarm that a deposed owner runs is fenced', async (t) => {
  started ??= start();
  const { client, direct } = await started;
  const broker = new Broker(NODE, direct);
  let [aheadMs, calls] = [0, 0];
  const clock = { ...SYSTEM_CLOCK, now: () => Date.now() + aheadMs, monotonic: () => performance.now() + aheadMs };
  const definition = defineActors<number, unknown>({
    ...{ name: 'fenced', partitions: 1, initial: () => 0 },
    receive: (_, self) => self.setAlarm('1h'),
    alarm: (self) => self.publish({ topic: 'fenced.out', value: `call ${++calls}` }),
  }) as AnyPlugin;
  const open = async (suffix: string) => {
    const plugin = processOf(definition, broker, clock);
    await plugin.start([]);
    const topic = await broker.topic(`plugin.fenced.${suffix}`);
    const partition = { id: topic.partitions[0], index: 0, topic } as LedPartition;
    const cursor = (await plugin.consumption?.open(partition, null)) as Cursor;
    return async () => {
      const { offset } = cursor;
      const read = await broker.partition<'records'>(partition.id, { type: 'read', offset, bytesMax: 2 ** 20 });
      await cursor.advance(committedMessages(read, topic.name, 0, offset), read.next);
    };
  };
  const [forward, deposed] = [await open('inbox'), await open('repartition')];
  await client.actors('fenced').send('a');
  await forward().then(deposed);
  const successor = await open('repartition');
  aheadMs = 7_200_000;
  await t.throwsAsync(until(() => deposed().then(() => calls === 1)));
  await until(() => successor().then(() => calls === 2));
  t.deepEqual(await readTexts(client, 'fenced.out', 1), ['call 2']);
});
