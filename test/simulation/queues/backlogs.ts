/** The backlog workload: queues that spill, with priorities, with a length limit that falls, and with a stuck key. */
import { id } from '../../../src/model/ids.ts';
import { MIB } from '../../../src/model/limits.ts';
import type { Delivery, QueueRef, QueueSettings } from '../../../src/model/queues/queue.ts';
import type { Topic } from '../../../src/model/topics/topic.ts';
import { PROPERTY, textHeader } from '../../../src/records/properties.ts';
import type { Task } from '../../../src/testing/simulation/cluster.ts';
import type { ClusterWorkload } from '../cluster/workload.ts';
import { Broker, textOf } from './broker.ts';

const SHORT_RETENTION = { keepUnconsumed: true, retentionMs: 1_000, segmentMs: 1_000 } as const;
const KEYS = 4;
const STUCK_KEY = 0;

export const backlogs: ClusterWorkload = {
  name: 'backlogs',
  actors: /^(queue-coordinator\/|partition\/57$)/,
  crashPoints: { spliced: 0.01, shelved: 0.02, unshelved: 0.02, relocated: 0.2 },
  spills: true,
  marks: ['backlogs: delivered', 'backlogs: trimmed', 'backlogs: passed a stuck key'],
  *start(run) {
    const broker = new Broker(run);
    const topicOf = (name: string) => broker.createTopic(name, SHORT_RETENTION);
    return {
      'priority queue': priorities(new Subject(broker, yield* topicOf('priorities'), true)),
      'limited queue': fallingLimit(
        new Subject(broker, yield* topicOf('limited'), true),
        yield* broker.createTopic('dead'),
      ),
      'deleted queue': deletedWhileTrimming(
        new Subject(broker, yield* topicOf('deleted'), true),
        yield* broker.createTopic('deleted.dead'),
      ),
      'keyed queue': stuckKey(new Subject(broker, yield* topicOf('keyed'), run.random.chance(0.5))),
    };
  },
};

/** A queue with its topic, and what its one client knows. */
class Subject {
  readonly broker: Broker;
  readonly queue: QueueRef;
  readonly confirmed: string[] = [];
  readonly delivered = new Set<string>();
  readonly #topic: Topic;
  readonly #acked = new Set<string>();
  /** By key, which is also the priority. */
  readonly #offsets = new Map<number | undefined, number>();
  #published = 0;

  constructor(broker: Broker, topic: Topic, indexed: boolean) {
    this.broker = broker;
    this.#topic = topic;
    this.queue = indexed ? { name: topic.name } : { name: topic.name, topic: topic.id, partition: id(0) };
  }

  *declare(settings: Partial<QueueSettings>): Task {
    const { broker, queue } = this;
    yield* broker.call({ call: 'declareQueue', queue, settings: { leaseMs: 1_000, deliveriesMax: -1, ...settings } });
    if (!('topic' in queue)) yield* broker.call({ call: 'bind', queue, topic: this.#topic.id });
  }

  *publish(countMax: number): Task {
    const { run, cluster } = this.broker;
    const messages = Array.from({ length: 1 + run.random.below(countMax) }, () => {
      const key = run.random.below(KEYS);
      const value = Buffer.from(`${key}/${this.#published++}`);
      return { topic: this.#topic.id, key: Uint8Array.of(key), value, headers: [textHeader(PROPERTY.priority, key)] };
    });
    this.confirmed.push(...(yield* this.broker.send(messages)));
    yield* cluster.sleep(0, 600);
  }

  *work(messagesMax: number, fails: (message: Delivery) => boolean = () => false): Task {
    const { broker, queue } = this;
    const { messages = [] } =
      (yield* broker.attempt({ call: 'acquire', queue, messagesMax, bytesMax: MIB, waitMs: 200 })) ?? {};
    if (messages.length === 0) return;
    const settlements = messages.map((message) => {
      const { position, leaseId, key, offset, deliveryCount } = message;
      const value = textOf(message);
      broker.run.check(!this.#acked.has(value), `${queue.name}: ${value} came again after its ack`);
      if (deliveryCount === 1) {
        broker.run.check(offset >= (this.#offsets.get(key?.[0]) ?? 0), `${queue.name}: ${value} is out of order`);
        this.#offsets.set(key?.[0], offset);
      }
      if (!fails(message)) this.delivered.add(value);
      return {
        first: position,
        last: position,
        leaseId,
        action: fails(message) ? 'nack' : 'ack',
        delayMs: 2_000,
      } as const;
    });
    const { outcomes = [] } = (yield* broker.attempt({ call: 'settle', queue, settlements })) ?? {};
    for (const [index, outcome] of outcomes.entries())
      if (!('fault' in outcome) && settlements[index]?.action === 'ack')
        this.#acked.add(textOf(messages[index] as Delivery));
  }

  *drain(): Task {
    for (;;) {
      yield* this.work(1_000);
      const { report } = yield* this.broker.call({ call: 'describeQueue', queue: this.queue });
      this.broker.run.check(report.totals.dropped === 0, `${this.queue.name} has dropped messages`);
      if (report.ready + report.leased + report.delayed === 0) return;
    }
  }

  get missing(): string[] {
    return this.confirmed.filter((value) => !this.delivered.has(value));
  }
}

function* priorities(subject: Subject): Task {
  const { run } = subject.broker;
  yield* subject.declare({ priorityMax: KEYS - 1 });
  const consuming = run.cluster.spawn(
    (function* (): Task {
      for (; !run.stopping; yield* run.cluster.sleep(0, 300)) yield* subject.work(1 + run.random.below(20));
    })(),
  );
  while (!consuming()) yield* subject.publish(100);
  yield* subject.drain();
  yield* run.expectAll('the priority queue has lost', () => subject.missing);
  run.mark('backlogs: delivered', subject.delivered.size);
}

function* fallingLimit(subject: Subject, deadLetters: Topic): Task {
  const { broker } = subject;
  const { run } = broker;
  while (!run.stopping) {
    yield* subject.declare({ lengthMax: -1, unackedMax: 20, deadLetterTopic: deadLetters.name });
    for (let left = 5; left > 0; left--) yield* subject.publish(60);
    yield* subject.declare({ lengthMax: 10 });
    yield* subject.work(3);
  }
  yield* subject.drain();
  yield* expectRestIn(deadLetters, subject);
}

/** A limit of 0 makes every message a dead letter. */
function* deletedWhileTrimming(subject: Subject, deadLetters: Topic): Task {
  const { broker, queue } = subject;
  const { random } = broker.run;
  yield* subject.declare({ unackedMax: 20, deadLetterTopic: deadLetters.name });
  for (let left = 1 + random.below(20); left > 0; left--) yield* subject.publish(100);
  // Routing pauses while spilling fails. What has not entered the queue by its deletion is no dead letter.
  while ((yield* broker.call({ call: 'describeQueue', queue })).report.ready < subject.confirmed.length)
    yield* broker.cluster.sleep(200);
  yield* broker.call({ call: 'declareQueue', queue, settings: { lengthMax: 0 } });
  yield* broker.attempt({ call: 'deleteQueue', queue });
  while (!broker.run.stopping) yield* broker.cluster.sleep(1_000);
  yield* expectRestIn(deadLetters, subject);
}

function* expectRestIn(deadLetters: Topic, subject: Subject): Task {
  const { broker, queue } = subject;
  const { run } = broker;
  let dead = yield* broker.contentsOf(deadLetters);
  for (let left = 10; left > 0 && subject.missing.some((value) => !dead.has(value)); left--) {
    yield* run.cluster.sleep(5_000);
    dead = yield* broker.contentsOf(deadLetters);
  }
  yield* run.expectAll(`the ${queue.name} queue has lost`, () => subject.missing.filter((value) => !dead.has(value)));
  run.mark('backlogs: trimmed', dead.size);
}

/** The stuck key gets more messages than the window holds. */
function* stuckKey(subject: Subject): Task {
  const { run } = subject.broker;
  const isStuck = ({ key }: Delivery): boolean => key?.[0] === STUCK_KEY;
  yield* subject.declare({ ordered: 'key', unackedMax: 2 * KEYS });
  while (!run.stopping) {
    yield* subject.publish(16);
    const recovers = run.random.chance(0.2);
    for (let left = 3; left > 0; left--) yield* subject.work(KEYS, recovers ? undefined : isStuck);
  }
  while (subject.missing.some((value) => !value.startsWith(`${STUCK_KEY}/`))) yield* subject.work(KEYS, isStuck);
  run.mark('backlogs: passed a stuck key', subject.missing.length);
  yield* subject.drain();
  yield* run.expectAll('the keyed queue has lost', () => subject.missing);
}
