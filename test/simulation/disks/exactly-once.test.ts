/** MQTT's QoS 2 through failures in the middle of its handshakes, with clients that reuse their packet ids at once. */

import assert from 'node:assert/strict';
import test from 'ava';
import type { CrashKind } from '../../../runtime/simulated/disk.ts';
import { coordinatorOfScope } from '../../../src/model/queues/queue.ts';
import type { Task } from '../../../src/testing/simulation/cluster.ts';
import { sized } from '../../support/long.ts';
import { Link, persistent, Session } from '../mqtt/client.ts';
import { PATIENCE_MS, Site } from './site.ts';

const ROUNDS = sized(8, 150);
const PAIRS = 3;

class Pair {
  label = '';
  readonly sent: string[] = [];
  readonly received: string[] = [];
  readonly subscriber: Session;
  readonly #publisher: Session;
  readonly #site: Site;

  constructor(site: Site) {
    this.#site = site;
    this.#publisher = new Session(site.run, persistent(site.newName()));
    this.subscriber = new Session(site.run, persistent(site.newName()));
    this.subscriber.onMessage = ({ payload }) => this.received.push(String(payload));
  }

  *publish(count: number): Task {
    for (let index = 0; index < count; index++) {
      const payload = `${this.label} ${this.sent.length}`;
      this.sent.push(payload);
      yield* this.#publisher.publish(this.subscriber.name, payload, 2);
      yield* this.#site.cluster.sleep(0, 4);
    }
  }

  *settle(): Task {
    yield* this.#publisher.flush();
    yield* this.#site.run.expectAll('the last message, or the release of a packet id, is missing', () => [
      ...this.sent.slice(-1).filter((payload) => !this.received.includes(payload)),
      ...this.subscriber.unreleasedIds.map(String),
    ]);
  }
}

const isSafe = (payload: string) => payload.startsWith('safe');

/** Messages are labelled `exposed` if they are sent shortly before a failure, and otherwise `safe`. */
async function runFailures(site: Site, kind: CrashKind): Promise<Pair[]> {
  const pairs = Array.from({ length: PAIRS }, () => new Pair(site));
  const all = (work: (pair: Pair) => Task) => Promise.all(pairs.map((pair) => site.programs.perform(work(pair))));
  site.diskMs = 3;
  await site.finish(all(({ subscriber }) => subscriber.subscribe(subscriber.name, 2)));
  for (let round = 0; round < ROUNDS; round++) {
    for (const pair of pairs) pair.label = 'exposed';
    const exposed = all((pair) => pair.publish(12));
    await site.sleep(site.run.random.between(0, 40));
    for (const pair of pairs) pair.label = 'safe';
    site.restart(kind);
    await site.finish(exposed);
    await site.finish(all((pair) => pair.publish(6)));
    await site.finish(all((pair) => pair.settle()));
    await site.sleep(1_200);
  }
  assert.deepEqual(site.cluster.violations, []);
  return pairs;
}

for (const [durability, kind] of [
  ['fsync', 'power'],
  ['interval', 'process'],
] as const)
  test.serial(`with ${durability} durability, each message arrives once through ${kind} failures`, async (t) => {
    const site = new Site({ 'topics.durability': durability }, { shards: 2 });
    for (const { sent, received } of await runFailures(site, kind)) t.deepEqual(received, sent);
  });

test.serial('with interval durability, a power failure affects no earlier or later message', async (t) => {
  const site = new Site({ 'topics.durability': 'interval' }, { shards: 3 });
  for (const { sent, received } of await runFailures(site, 'power'))
    t.deepEqual(received.filter(isSafe), sent.filter(isSafe));
});

test.serial('with interval durability, later messages arrive if a power failure keeps only the topic', async (t) => {
  const site = new Site({ 'topics.durability': 'interval' }, { shards: 3 });
  const pair = new Pair(site);
  await site.finish(pair.subscriber.subscribe(pair.subscriber.name, 2));
  // Each journal lags in turn. When it is that of the publisher's session, the topic keeps sequences that the session loses.
  for (let shard = 0; shard < 3; shard++) {
    await site.sleep(2_000);
    const delay = site.delayJournal(shard, 5_000);
    pair.label = 'exposed';
    await site.finish(pair.publish(3));
    await site.sleep(1_500);
    delay.remove();
    site.restart('power');
    pair.label = 'safe';
    await site.finish(pair.publish(6));
    await site.finish(pair.settle());
  }
  t.deepEqual(pair.received.filter(isSafe), pair.sent.filter(isSafe));
});

test.serial('with fsync durability, a message whose PUBREC is lost in a power failure is stored once', async (t) => {
  const site = new Site({}, { shards: 2 });
  const topic = site.newName();
  const subscriber = new Session(site.run, persistent(topic));
  const received: string[] = [];
  subscriber.onMessage = ({ payload }) => received.push(String(payload));
  await site.finish(subscriber.subscribe(topic, 2));
  const sent = Array.from({ length: ROUNDS }, () => site.newName());
  function* publish(clientId: string, dup: boolean): Task {
    let isReceived = false;
    const link = new Link(site.run, persistent(clientId), ({ cmd }) => {
      isReceived ||= cmd === 'pubrec';
    });
    yield* link.accepted();
    const delay = site.delayJournal(coordinatorOfScope(clientId) % 2, 200);
    // Retained messages share one partition, which is on another shard than half of the sessions.
    link.send({ cmd: 'publish', topic, payload: clientId, qos: 2, retain: true, dup, messageId: 1 });
    assert(yield* link.connection.expect(() => isReceived, PATIENCE_MS));
    delay.remove();
  }
  for (const clientId of sent) {
    await site.finish(publish(clientId, false));
    site.restart('power');
    await site.finish(publish(clientId, true));
  }
  await site.sleep(10_000);
  t.deepEqual(received, sent);
});
