/** A promotion translates every id of the source, and refuses the records of a newer release. */
import test from 'ava';
import type { AmqpRecord } from '../../../actors/amqp/coordinator/extension.ts';
import { AmqpMerge } from '../../../actors/amqp/coordinator/translation.ts';
import { MqttMerge } from '../../../actors/mqtt/coordinator/translation.ts';
import { Engine } from '../../../actors/queue-coordinator/engine.ts';
import type { ExtensionInit } from '../../../actors/queue-coordinator/extension.ts';
import { type IdMap, NO_IDS } from '../../../src/core/delivery/translation.ts';
import { id } from '../../../src/model/ids.ts';
import { SimulatedCluster, type Task } from '../../../src/testing/simulation/cluster.ts';
import { Run } from '../cluster/run.ts';
import { Broker } from '../queues/broker.ts';
import { FROM, mirrorCommand, startSource } from './source.ts';

test('a step that the secondaries of a virtual host still need gets the local ids of its topics and its queue', (t) => {
  const definition = { name: 'orders', durable: true, autoDelete: false, args: {}, owner: null };
  const stepOf = (topic: number, queue: number): AmqpRecord => ({
    type: 'step',
    vhost: '/',
    step: { version: 1, cut: [[id(topic), [9]]], change: { type: 'queue', definition, id: queue } },
  });
  const engine = { log: 0, extensions: new Map([['amqp', { snapshot: () => [stepOf(1, 2)] }]]) };
  const plan = { ownSources: new Map(), adopts: () => true, adds: () => false, keepsRouting: () => false };
  const ids: IdMap = { ...NO_IDS, topicOf: (topic) => id(topic + 10), queueOf: (queue) => queue + 20 };
  const adopted = new AmqpMerge({} as ExtensionInit, plan).adopt(engine as unknown as Engine, ids);
  t.deepEqual([...adopted], [stepOf(11, 22)]);
});

test("packet ids lose the source's boot id, so that another host does not take them for lost", (t) => {
  const received = { type: 'received', client: 'sensor', packetIds: [7] };
  const inflight = { type: 'inflight', client: 'sensor', states: [], lostUpTo: 3 };
  const snapshot = () => [
    { ...received, unsynced: ['boot', 1_000] },
    { ...inflight, boot: 'boot' },
  ];
  const engine = { security: { enabled: false }, extensions: new Map([['mqtt', { snapshot }]]) };
  const merge = new MqttMerge({ isAdopted: true, topics: new Set(), ownPrefixes: [''], sourcePrefixes: [''] });
  t.deepEqual([...merge.adopt(engine as unknown as Engine, NO_IDS)], [received, inflight]);
});

const NEWER = { type: 'newer', topic: 1 };
const CASES = [
  ['an MQTT record', 'mqtt', { ...NEWER, client: 'sensor' }],
  ['an AMQP record', 'amqp', { ...NEWER, vhost: '/' }],
  ['an AMQP step', 'amqp', { type: 'step', vhost: '/', step: { version: 1, cut: [], change: NEWER } }],
] as const;

for (const [subject, name, record] of CASES)
  test.serial(`a promotion is refused if the source has ${subject} of an unknown type`, (t) => {
    const cluster = new SimulatedCluster({ seed: 1, standalone: true });
    const run = new Run(cluster);
    const { declare } = Engine.prototype;
    t.teardown(() => Object.assign(Engine.prototype, { declare }));
    Engine.prototype.declare = function (...declaration) {
      this.propose({ type: 'extension', name, record });
      return declare.apply(this, declaration);
    };
    function* steps(): Task {
      const source = new Broker(run, startSource(run));
      yield* source.ensureTopic('events');
      yield* source.call({ call: 'declareQueue', queue: { name: 'work' } });
      yield* mirrorCommand(run, 'create', { from: FROM });
      const promote = { call: 'mirror', action: 'promote', name: 'old', options: '{"idleMs":0}' } as const;
      const client = cluster.client('operator');
      yield (resume) =>
        client.call(promote, 30_000, (outcome) => {
          const refusal = `the source has an unknown ${name.toUpperCase()} record of type \\"newer\\"; upgrade this cluster`;
          t.true(JSON.stringify(outcome).includes(refusal), JSON.stringify(outcome));
          resume();
        });
      t.is((yield* new Broker(run).ensureTopic('events')).mirror?.state, 'copying');
    }
    cluster.runUntil(() => cluster.problems.length === 0, 60_000, 'the node');
    cluster.runUntil(cluster.spawn(steps()), 60_000, 'the steps');
    t.deepEqual(cluster.violations, []);
  });
