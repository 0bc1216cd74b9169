/**
 * The topics workload. Operators delete topics that have groups, queues and delayed messages, sometimes create them again
 * and write to them, and then undo or forget the deletion among the faults. An undone deletion may lose nothing on either
 * side, and may store no record twice.
 */
import { id, type Offset, type PartitionIndex } from '../../../src/model/ids.ts';
import type { QueueRef } from '../../../src/model/queues/queue.ts';
import type { Topic } from '../../../src/model/topics/topic.ts';
import type { Task } from '../../../src/testing/simulation/cluster.ts';
import type { Run } from '../cluster/run.ts';
import type { ClusterWorkload } from '../cluster/workload.ts';
import { Broker, textOf } from '../queues/broker.ts';

const FIRST = id<PartitionIndex>(0);
const RESUBSCRIBE_MS = 250;
const DELAY_MS_MAX = 15_000;

/** One topic from its creation to the checks. */
class Story {
  readonly #run: Run;
  readonly #broker: Broker;
  readonly #client;
  readonly #name: string;
  readonly #indexed: QueueRef;
  #topic!: Topic;
  #newer: Topic | undefined;
  /** Confirmed values, in the order in which they were sent. */
  readonly #written: string[] = [];
  readonly #delayed: string[] = [];
  readonly #ofNewer: string[] = [];
  readonly #ofOther: string[] = [];
  /** By queue: the values whose ack was sent, and whether that was confirmed. */
  readonly #acked = { indexed: new Map<string, boolean>(), part: new Map<string, boolean>() };

  constructor(run: Run, broker: Broker, name: string) {
    this.#run = run;
    this.#broker = broker;
    this.#name = name;
    this.#client = run.cluster.client(name);
    this.#indexed = { name: `indexed-${name}` };
  }

  get #part(): QueueRef {
    return { name: `part-${this.#name}`, topic: this.#topic.id, partition: FIRST };
  }

  *tell(other: Topic): Task {
    const { cluster, random } = this.#run;
    yield* this.#fill(other);
    const undo = this.#name;
    yield* cluster.pipeline(this.#client, [{ call: 'deleteTopic', name: this.#name, undo }]);
    const isKept = (yield* this.#entries()).includes(undo);
    yield* cluster.sleep(0, 3_000);
    if (isKept && this.#isEverywhere('kept')) yield* this.#checkHidden();
    if (isKept && random.chance(0.5)) yield* this.#takeName();
    if (isKept && random.chance(0.15))
      yield* cluster.pipeline(this.#client, [{ call: 'undo', action: 'forget', id: undo }]);
    let isUndone = false;
    const writer = cluster.spawn(this.#writeToNewer(() => isUndone));
    yield* this.#undo();
    isUndone = true;
    while (!writer()) yield* cluster.sleep(50);
    this.#client.leave(false);
  }

  *#fill(other: Topic): Task {
    const { cluster, random } = this.#run;
    const broker = this.#broker;
    const topic = yield* broker.ensureTopic(this.#name, {}, 1 + random.below(3));
    this.#topic = topic;
    const topics = random.chance(0.5) ? [topic, other] : [topic];
    yield* broker.call({ call: 'declareQueue', queue: this.#indexed, settings: { deliveriesMax: -1 } });
    for (const one of topics) yield* broker.call({ call: 'bind', queue: this.#indexed, topic: one.id });
    yield* broker.call({ call: 'declareQueue', queue: this.#part, settings: { deliveriesMax: -1 } });
    while (this.#written.length < 30 || random.chance(0.7)) {
      const confirmed = yield* broker.publish(topic, 1 + random.below(100));
      // A full disk refuses a batch without any time passing.
      if (confirmed.length === 0) yield* cluster.sleep(200);
      this.#written.push(...confirmed);
      if (topics.length > 1) this.#ofOther.push(...(yield* broker.publish(other, 1 + random.below(20))));
    }
    this.#delayed.push(...(yield* this.#delay(topic)));
    yield* this.#consume(this.#indexed, this.#acked.indexed);
    yield* this.#consume(this.#part, this.#acked.part);
    const offsets = [{ topic: topic.id, partition: FIRST, offset: id<Offset>(1) }];
    const commit = { call: 'commit', group: this.#name, member: '', epoch: -1, offsets } as const;
    while ((yield* cluster.call(this.#client, commit)).parts[0]?.fault) yield* cluster.sleep(200);
  }

  #delay(topic: Topic): Task<string[]> {
    return this.#broker.publish(topic, 3, {
      deliverAt: Math.floor(this.#run.now) + this.#run.random.below(DELAY_MS_MAX),
    });
  }

  /** Leaves some of the messages leased. */
  *#consume(queue: QueueRef, acked: Map<string, boolean>): Task {
    const ask = { call: 'acquire', queue, messagesMax: 8, bytesMax: 10_000, waitMs: 100, leaseMs: 5_000 } as const;
    for (const message of (yield* this.#broker.attempt(ask))?.messages ?? []) {
      if (this.#run.random.chance(0.4)) continue;
      const { position, leaseId } = message;
      const settlements = [{ first: position, last: position, leaseId, action: 'ack' } as const];
      const settled = yield* this.#broker.attempt({ call: 'settle', queue, settlements });
      acked.set(textOf(message), settled !== null && !('fault' in (settled.outcomes[0] ?? {})));
    }
  }

  *#entries(): Task<string[]> {
    return (yield* this.#run.cluster.call(this.#client, { call: 'undo', action: 'list' })).entries.map(
      (entry) => entry.id,
    );
  }

  #isEverywhere(state: 'kept' | 'live' | 'gone'): boolean {
    return this.#run.cluster.nodes.every(({ metadata }) => {
      const topic = metadata?.storedTopic(this.#topic.id);
      return metadata?.loaded && state === (topic === undefined ? 'gone' : topic.kept ? 'kept' : 'live');
    });
  }

  /** The queue goes on with its other topic. */
  *#checkHidden(): Task {
    const isOwn = ({ topic }: { topic: number }): boolean => topic === this.#topic.id;
    // A coordinator whose metadata cache has crashed hears of any deletion only when it has subscribed again.
    if ((yield* this.#broker.messagesOf(this.#indexed)).some(isOwn)) yield* this.#run.cluster.sleep(RESUBSCRIBE_MS);
    const shown = (yield* this.#broker.messagesOf(this.#indexed)).filter(isOwn);
    this.#run.check(shown.length === 0, `${this.#indexed.name} shows ${shown.length} messages of a deleted topic`);
    yield* this.#consume(this.#indexed, this.#acked.indexed);
    this.#run.mark('topics: hidden');
  }

  *#takeName(): Task {
    const newer = yield* this.#broker.ensureTopic(this.#name, {}, 1 + this.#run.random.below(3));
    this.#newer = newer;
    this.#ofNewer.push(...(yield* this.#broker.publish(newer, 40)), ...(yield* this.#delay(newer)));
  }

  *#writeToNewer(isDone: () => boolean): Task {
    while (this.#newer !== undefined && !isDone()) {
      this.#ofNewer.push(...(yield* this.#broker.publish(this.#newer, 3)));
      yield* this.#run.cluster.sleep(5, 200);
    }
  }

  /** Some attempts are abandoned, so that two run at once. */
  *#undo(): Task {
    const { cluster, random } = this.#run;
    const apply = { call: 'undo', action: 'apply', id: this.#name } as const;
    while ((yield* this.#entries()).includes(this.#name)) {
      const rival = cluster.client(`${this.#name}-rival`);
      if (random.chance(0.3)) cluster.spawn(cluster.pipeline(rival, [apply]));
      const [undone] = yield* cluster.pipeline(this.#client, [apply]);
      rival.leave(false);
      if (!undone) yield* cluster.reconnect(this.#client);
    }
  }

  /** The entry may have been forgotten, or given up for lack of room. */
  *check(): Task {
    const run = this.#run;
    yield* this.#undo();
    yield* run.expectAll('topics that stay kept', () =>
      this.#isEverywhere('live') || this.#isEverywhere('gone') ? [] : [this.#name],
    );
    const isBack = this.#isEverywhere('live');
    const survivor = isBack ? this.#topic : this.#newer;
    const old = isBack ? [...this.#written, ...this.#delayed] : [];
    const stored: string[] = [];
    for (const index of survivor?.partitions.keys() ?? [])
      stored.push(...(yield* this.#broker.messagesOf(survivor as Topic, index)).map(textOf));
    this.#expect(this.#name, stored, [...old, ...this.#ofNewer]);
    const queued = (yield* this.#broker.messagesOf(this.#indexed)).map(textOf);
    this.#expect(this.#indexed.name, queued, [...old, ...this.#ofNewer, ...this.#ofOther], this.#acked.indexed);
    if (!isBack) {
      run.check(
        !queued.some((value) => this.#written.includes(value)),
        `${this.#indexed.name} has messages of a lost topic`,
      );
      return run.mark('topics: given up');
    }
    const inFirst = (yield* this.#broker.messagesOf(this.#topic)).map(textOf);
    this.#expect(this.#part.name, (yield* this.#broker.messagesOf(this.#part)).map(textOf), inFirst, this.#acked.part);
    const { parts } = yield* run.cluster.call(this.#client, { call: 'committed', group: this.#name });
    const offset = parts.find(({ topic, partition }) => topic === this.#topic.id && partition === FIRST)?.offset;
    run.check(offset === 1, `group ${this.#name} is at ${offset}`);
    run.mark(this.#newer === undefined ? 'topics: undone' : 'topics: undone after the name was taken');
  }

  #expect(
    holder: string,
    held: readonly string[],
    confirmed: readonly string[],
    acked = new Map<string, boolean>(),
  ): void {
    const all = new Set(held);
    const lost = confirmed.filter((value) => !all.has(value) && !acked.has(value));
    const finished = held.filter((value) => acked.get(value));
    this.#run.check(lost.length === 0, `${holder} has lost ${lost.length} messages, such as ${lost[0]}`);
    this.#run.check(all.size === held.length, `${holder} has ${held.length - all.size} messages twice`);
    this.#run.check(finished.length === 0, `${holder} has ${finished[0]} again, which was acknowledged`);
  }
}

function* operate(run: Run, broker: Broker, operator: string): Task {
  const other = yield* broker.ensureTopic(`other-${operator}`);
  const stories: Story[] = [];
  while (!run.stopping) {
    const story = new Story(run, broker, `${operator}${stories.length}`);
    stories.push(story);
    yield* story.tell(other);
    yield* run.cluster.sleep(0, 3_000);
  }
  yield* run.cluster.sleep(DELAY_MS_MAX + 20_000);
  for (const story of stories) yield* story.check();
}

export const topics: ClusterWorkload = {
  name: 'topics',
  actors: /^(catalog|metadata-cache|queue-coordinator|scheduler|coordinator|partition\/\d{3,}|partition\/[6-9]\d)\b/,
  crashPoints: { shelved: 0.03, unshelved: 0.03, 'spliced spliced': 0.005, cancelled: 0.05 },
  marks: ['topics: hidden', 'topics: undone', 'topics: undone after the name was taken', 'topics: given up'],
  *start(run) {
    const broker = new Broker(run);
    yield* broker.ensureTopic('first');
    return Object.fromEntries(['a', 'b'].map((name) => [`operator ${name}`, operate(run, broker, name)]));
  },
};
