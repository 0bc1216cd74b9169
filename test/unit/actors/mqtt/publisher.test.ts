/** Which partition a connection's messages take, and what each of them waits for. The test plays the batcher. */
import test from 'ava';
import { ClientPolicy } from '../../../../actors/mqtt/client-policy.ts';
import type { Connected } from '../../../../actors/mqtt/contract.ts';
import { Pipeline } from '../../../../actors/mqtt/pipeline.ts';
import { Publisher } from '../../../../actors/mqtt/publisher.ts';
import { type Fault, fault } from '../../../../src/model/faults.ts';
import { id, type TopicId } from '../../../../src/model/ids.ts';
import { GIB, MIB } from '../../../../src/model/limits.ts';
import { ShardMetadata } from '../../../../src/model/metadata/shared-metadata.ts';
import type { Topic } from '../../../../src/model/topics/topic.ts';
import { NO_PROPERTIES } from '../../../../src/protocols/mqtt/packets.ts';
import { resolveSettings } from '../../../../src/settings/config.ts';
import { mqttOptionsOf } from '../../../../src/settings/mqtt.ts';
import { NO_SECURITY } from '../../../../src/testing/simulation/no-security.ts';

const { settings } = resolveSettings({ flags: {}, machine: { cores: 2, memoryBytes: GIB, terminal: false } });
const options = mqttOptionsOf(settings, 8 * MIB);
const [OWN, MAPPED] = [id<TopicId>(1), id<TopicId>(2)];

/** Its hash gives partition 3 of 4, and 5 of 6. */
const CLIENT = 'device-27';

function connect(unsettled: readonly TopicId[] = []) {
  const world = {
    partitions: 4,
    prefix: 'mapped',
    version: 0,
    denial: null as Fault | null,
    revoked: null as Fault | null,
  };
  const started: string[] = [];
  const responses: string[] = [];
  const running: ((failure?: Fault) => void)[] = [];
  const pipeline: Pipeline = new Pipeline({
    rightsVersion: 0,
    client: 'client',
    deny: () => null,
    publish(messages, receiver) {
      started.push(messages.map(({ value, partition }) => `${value}@${partition ?? 'key'}`).join(' '));
      const stored = { partition: id(0), offset: id(0) } as never;
      running.push((failure) => receiver.published(messages.map(() => (failure ? { fault: failure } : stored))));
    },
    command(command, done) {
      started.push(command.op);
      running.push(() => done(null));
    },
    relay: (_messages, _followsLog, done) => done(),
    passRetained: (_load, done) => done([]),
    respond({ packetId, outcome }) {
      responses.push(typeof outcome === 'number' ? String(packetId) : `${packetId} ${outcome.code}`);
      if (typeof outcome !== 'number' && outcome.retryable) pipeline.abort();
    },
  });
  const security = {
    ...NO_SECURITY,
    get version() {
      return world.version;
    },
    authorize: () => world.revoked ?? world.denial,
    revoked: () => world.revoked,
  };
  const metadata = new ShardMetadata(id(1));
  metadata.topic = () =>
    ({ partitions: { length: world.partitions }, settings: { mqttPrefix: world.prefix } }) as Topic;
  const policy = new ClientPolicy(
    options,
    security,
    { user: '', address: '' },
    { clientid: CLIENT, username: '', host: '' },
    metadata,
  );
  policy.remap([
    { topic: MAPPED, topicName: 'mapped', prefix: 'mapped' },
    { topic: OWN, topicName: 'mqtt', prefix: '' },
  ]);
  const publisher = new Publisher(options, policy, pipeline, metadata, 5, { unsettled } as Connected);
  let packetId = 0;
  return {
    world,
    started,
    responses,
    /** One turn. Each payload is its packet id, and the name `retained` sets that flag. */
    publish(...names: string[]) {
      for (const topic of names) {
        const message = { topic, payload: Buffer.from(String(++packetId)), retain: topic === 'retained' };
        publisher.publish(
          { ...message, type: 'publish', qos: 1, dup: false, packetId, properties: NO_PROPERTIES },
          0,
          0,
        );
      }
      policy.endTurn();
      pipeline.advance();
    },
    finish(index: number, failure?: Fault) {
      running[index]?.(failure);
      pipeline.advance();
    },
  };
}

test('a name under a replaced prefix is stored whole, although the connection still has the old mapping', (t) => {
  const { world, publish, started } = connect();
  for (world.prefix of ['mapped', 'other', 'mapped', '']) publish('mapped/a');
  t.deepEqual(started, ['1@key', '2@3', '3@key', '4@key']);
});

test('publishes to one partition run side by side, and are acknowledged in order', (t) => {
  const { publish, finish, started, responses } = connect();
  publish('a', 'mapped/a');
  publish('b');
  t.deepEqual(started, ['1@3 2@key', '3@3']);
  finish(1);
  t.deepEqual(responses, []);
  finish(0);
  t.deepEqual(responses, ['1', '2', '3']);
});

test('a publisher changes to a new partition only after its earlier messages are stored', (t) => {
  const { publish, finish, started, world } = connect();
  publish('a');
  world.partitions = 6;
  publish('a');
  t.deepEqual(started, ['1@3']);
  finish(0);
  t.deepEqual(started, ['1@3', '2@5']);
});

test('retained messages go to the first partition, and each change of partition waits', (t) => {
  const { publish, finish, started } = connect();
  publish('a', 'retained', 'retained', 'a');
  t.deepEqual(started, ['1@3']);
  finish(0);
  t.deepEqual(started, ['1@3', '2@0 3@0']);
  finish(1);
  t.deepEqual(started, ['1@3', '2@0 3@0', '4@3']);
});

test('the messages that wait behind a failed one are dropped unanswered', (t) => {
  const { publish, finish, started, responses } = connect();
  publish('a', 'retained');
  finish(0, fault('UNAVAILABLE', 'the partition is moving'));
  t.deepEqual(started, ['1@3']);
  t.deepEqual(responses, ['1 UNAVAILABLE']);
});

test('only the first publish to an unsettled topic waits for the earlier connection', (t) => {
  const { publish, finish, started } = connect([MAPPED]);
  publish('a');
  finish(0);
  publish('mapped/a', 'mapped/b');
  t.deepEqual(started, ['1@3', 'handover']);
  finish(1);
  t.deepEqual(started, ['1@3', 'handover', '2@key 3@key']);
});

test('a repeated name is refused as soon as the rules change or the login expires', (t) => {
  for (const change of [{ version: 1, denial: fault('ACCESS_DENIED', '') }, { revoked: fault('ACCESS_DENIED', '') }]) {
    const { publish, finish, responses, world } = connect();
    publish('a');
    Object.assign(world, change);
    publish('a');
    finish(0);
    t.deepEqual(responses, ['1', '2 ACCESS_DENIED']);
  }
});
