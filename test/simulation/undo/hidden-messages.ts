/**
 * The part of the retention workload that is about queues. An operator empties a topic or shortens its retention while
 * queues consume it, and takes that back. Each queue must then have exactly the messages that it has not finished.
 */
import { id } from '../../../src/model/ids.ts';
import type { QueueRef } from '../../../src/model/queues/queue.ts';
import { TOPIC_DEFAULTS, type Topic } from '../../../src/model/topics/topic.ts';
import { PROPERTY, textHeader } from '../../../src/records/properties.ts';
import type { Task } from '../../../src/testing/simulation/cluster.ts';
import type { Run } from '../cluster/run.ts';
import { Broker, textOf } from '../queues/broker.ts';

export const QUEUED_PREFIX = 'queued-';
/** Longer than a coordinator waits between two questions to a partition. */
const FOLLOW_MS = 35_000;

class Story {
  readonly name: string;
  readonly #run: Run;
  readonly #broker: Broker;
  readonly #client;
  #topic!: Topic;
  #sent = 0;
  /** Confirmed values. */
  readonly #written: string[] = [];
  readonly #ofOther: string[] = [];
  /** By queue: the values whose ack was sent, and whether that was confirmed. */
  readonly #acked = new Map<QueueRef, Map<string, boolean>>();

  constructor(run: Run, broker: Broker, name: string) {
    this.#run = run;
    this.#broker = broker;
    this.name = name;
    this.#client = run.cluster.client(name);
  }

  *tell(other: Topic, undoAll: () => Task): Task {
    const { cluster, random } = this.#run;
    const { name } = this;
    yield* this.#fill(other);
    const isEmptied = random.chance(0.6);
    for (let round = 0; round === 0 || (isEmptied && round < 3 && random.chance(0.4)); round++) {
      const undo = `${name}-${round}`;
      const [done] = yield* cluster.pipeline(this.#client, [
        isEmptied
          ? { call: 'emptyTopic', name, undo }
          : { call: 'alterTopic', name, settings: { retentionMs: 7 }, undo },
      ]);
      if (!done) yield* cluster.reconnect(this.#client);
      yield* cluster.sleep(0, 2_000);
      for (let count = isEmptied ? 1 : 60; count > 0; count--) yield* this.#write(this.#topic, this.#written, 20);
      if (random.chance(0.7)) yield* this.#consume();
      if (isEmptied) yield* this.#describe();
    }
    yield* undoAll();
    this.#client.leave(false);
  }

  *#fill(other: Topic): Task {
    const { random } = this.#run;
    const broker = this.#broker;
    const settings = { retentionMs: TOPIC_DEFAULTS.retentionMs + 1, keepUnconsumed: false };
    const topic = yield* broker.ensureTopic(this.name, settings, 1 + random.below(3));
    this.#topic = topic;
    const indexed = { name: `indexed-${this.name}` };
    const part = { name: `part-${this.name}`, topic: topic.id, partition: id(0) } satisfies QueueRef;
    const priorityMax = random.below(3);
    const topics = random.chance(0.5) ? [topic, other] : [topic];
    yield* broker.call({ call: 'declareQueue', queue: indexed, settings: { deliveriesMax: -1, priorityMax } });
    for (const one of topics) yield* broker.call({ call: 'bind', queue: indexed, topic: one.id });
    yield* broker.call({ call: 'declareQueue', queue: part, settings: { deliveriesMax: -1 } });
    for (const queue of [indexed, part]) this.#acked.set(queue, new Map());
    while (this.#written.length < 30 || random.chance(0.7)) {
      yield* this.#write(topic, this.#written, 200);
      if (topics.length > 1) yield* this.#write(other, this.#ofOther, 20);
    }
    yield* this.#consume();
    yield* this.#describe();
  }

  *#write(topic: Topic, confirmed: string[], countMax: number): Task {
    const { cluster, random } = this.#run;
    const messages = Array.from({ length: 1 + random.below(countMax) }, () => ({
      topic: topic.id,
      key: Uint8Array.of(random.below(8)),
      value: Buffer.from(`${this.name}/${this.#sent++}`),
      headers: [textHeader(PROPERTY.priority, String(random.below(3)))],
    }));
    confirmed.push(...(yield* this.#broker.send(messages)));
    yield* cluster.sleep(10, 200);
  }

  /** The reply waits until the records so far are routed, and that is committed. */
  *#describe(): Task {
    for (const queue of this.#acked.keys()) yield* this.#broker.call({ call: 'describeQueue', queue });
  }

  /** Leaves some of the messages leased. */
  *#consume(): Task {
    for (const [queue, acked] of this.#acked) {
      const ask = { call: 'acquire', queue, messagesMax: 8, bytesMax: 10_000, waitMs: 300, leaseMs: 1_000 } as const;
      for (const message of (yield* this.#broker.attempt(ask))?.messages ?? []) {
        if (this.#run.random.chance(0.4)) continue;
        const { position, leaseId } = message;
        const settlements = [{ first: position, last: position, leaseId, action: 'ack' } as const];
        const settled = yield* this.#broker.attempt({ call: 'settle', queue, settlements });
        acked.set(textOf(message), settled !== null && !('fault' in (settled.outcomes[0] ?? {})));
      }
    }
  }

  *check(): Task {
    const inFirst = new Set((yield* this.#broker.contentsOf(this.#topic)).keys());
    for (const [queue, acked] of this.#acked) {
      const held = yield* this.#broker.contentsOf(queue);
      const owed = 'topic' in queue ? [...inFirst] : [...this.#written, ...this.#ofOther];
      const lost = owed.filter((value) => !held.has(value) && !acked.has(value));
      const finished = [...held.keys()].filter((value) => acked.get(value));
      this.#run.check(lost.length === 0, `${queue.name} has lost ${lost.length} messages, such as ${lost[0]}`);
      this.#run.check(finished.length === 0, `${queue.name} has ${finished[0]} again, which was acknowledged`);
    }
    this.#run.mark('retention: queues refilled');
  }
}

/** @param isFinal whether an entry of a topic was given up. */
export function* hideQueued(run: Run, names: string[], undoAll: () => Task, isFinal: (name: string) => boolean): Task {
  const broker = new Broker(run);
  const other = yield* broker.ensureTopic('other', { retentionMs: -1 });
  const stories: Story[] = [];
  while (!run.stopping) {
    const story = new Story(run, broker, QUEUED_PREFIX + stories.length);
    stories.push(story);
    names.push(story.name);
    yield* story.tell(other, undoAll);
    yield* run.cluster.sleep(0, 3_000);
  }
  yield* run.cluster.sleep(15_000);
  yield* undoAll();
  yield* run.cluster.sleep(FOLLOW_MS);
  for (const story of stories) if (!isFinal(story.name)) yield* story.check();
}
