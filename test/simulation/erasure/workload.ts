/**
 * The erasure workload: two queues finish every other message of topics with `eraseWithinMs`. The unfinished messages must
 * survive, and the finished ones must leave every disk in time.
 */
import type { DiskEntry } from '../../../runtime/ports.ts';
import { parseSegmentName, partitionFolder } from '../../../src/core/log/format/paths.ts';
import { id, type PartitionId } from '../../../src/model/ids.ts';
import { MIB } from '../../../src/model/limits.ts';
import type { QueueRef } from '../../../src/model/queues/queue.ts';
import { ERASE_WITHIN_MS_MIN, type Topic } from '../../../src/model/topics/topic.ts';
import { PROPERTY, textHeader } from '../../../src/records/properties.ts';
import type { Task } from '../../../src/testing/simulation/cluster.ts';
import type { ClusterWorkload } from '../cluster/workload.ts';
import { Broker, textOf } from '../queues/broker.ts';

const SETTINGS = { keepUnconsumed: true, eraseWithinMs: ERASE_WITHIN_MS_MIN };
/** A node erases nothing for a little longer than this after its start. */
const GRACE_MS = 35_000;
const FINISHED = /finish-\w+-\d+;/g;

class Subject {
  readonly #broker: Broker;
  readonly topic: Topic;
  readonly #queue: QueueRef;
  readonly #kept: string[] = [];
  readonly finished = new Set<string>();
  #published = 0;

  constructor(broker: Broker, topic: Topic, queue: QueueRef) {
    this.#broker = broker;
    this.topic = topic;
    this.#queue = queue;
  }

  *run(): Task {
    const { run, cluster } = this.#broker;
    while (!run.stopping) {
      const messages = Array.from({ length: 1 + run.random.below(12) }, () => {
        const isKept = run.random.chance(0.5);
        const value = Buffer.from(`${isKept ? 'keep' : 'finish'}-${this.topic.name}-${this.#published++};`);
        return { topic: this.topic.id, key: null, value, headers: [textHeader(PROPERTY.priority, isKept ? 0 : 1)] };
      });
      const confirmed = yield* this.#broker.send(messages);
      this.#kept.push(...confirmed.filter((value) => value.startsWith('keep')));
      if ('topic' in this.#queue) yield* this.#remove();
      else yield* this.#work(confirmed.filter((value) => value.startsWith('finish')).length);
      yield* cluster.sleep(0, 2_000);
    }
  }

  /** The finished messages have the higher priority, so the others stay in pages that have gaps. */
  *#work(count: number): Task {
    const [broker, queue] = [this.#broker, this.#queue];
    const ask = { call: 'acquire', queue, messagesMax: Math.max(1, count), bytesMax: MIB, waitMs: 200 } as const;
    const messages = (yield* broker.attempt(ask))?.messages ?? [];
    if (messages.length === 0) return;
    const settlements = messages.map((message) => {
      const { position, leaseId } = message;
      const action = textOf(message).startsWith('finish') ? 'ack' : 'release';
      return { first: position, last: position, leaseId, action } as const;
    });
    const outcomes = (yield* broker.attempt({ call: 'settle', queue, settlements }))?.outcomes ?? [];
    for (const [index, message] of messages.entries())
      if (settlements[index]?.action === 'ack' && 'leaseId' in (outcomes[index] ?? {}))
        this.finished.add(textOf(message));
  }

  *#remove(): Task {
    const [broker, queue] = [this.#broker, this.#queue];
    const all = (yield* broker.attempt({ call: 'peekQueue', queue, from: 0, messagesMax: 5_000 }))?.messages ?? [];
    const messages = all.filter((message) => textOf(message).startsWith('finish'));
    const positions = messages.map(({ position }) => position);
    if (positions.length > 0 && (yield* broker.attempt({ call: 'removeMessages', queue, positions })) !== null)
      for (const message of messages) this.finished.add(textOf(message));
  }

  /** Reads the topic as well, because the queue's shard may have cached a record that the disk has lost. */
  *checkKept(): Task {
    for (const source of [this.#queue, this.topic]) {
      const contents = yield* this.#broker.contentsOf(source);
      const lost = this.#kept.filter((value) => !contents.has(value));
      this.#broker.run.check(lost.length === 0, `${this.topic.name} has lost unfinished messages: ${lost.slice(0, 5)}`);
    }
  }
}

/** Random faults seldom hit the few milliseconds in which a segment has two generations. */
function* crashDuringRewrite({ run, cluster }: Broker, log: PartitionId): Task {
  const node = cluster.pick(cluster.nodes);
  yield* cluster.sleep(GRACE_MS);
  for (const deadline = run.now + 20_000; run.now < deadline; yield* cluster.sleep(1)) {
    let files: readonly DiskEntry[] = [];
    yield (resume) =>
      cluster.world.disk(node.name).list(partitionFolder(log), (_error, entries) => {
        files = entries ?? [];
        resume();
      });
    if (!files.some(({ name }) => parseSegmentName(name)?.generation)) continue;
    yield* cluster.sleep(0, 15);
    const { shardCount } = node;
    node.crash(cluster.pick(['process', 'power']));
    node.start(shardCount);
    return run.mark('erasure: crash during a rewrite');
  }
}

function checkDisks({ run, cluster }: Broker, subjects: readonly Subject[]): void {
  for (const { name } of cluster.nodes) {
    const disk = cluster.world.disk(name);
    for (const path of disk.backUp().keys()) {
      const values = Buffer.from(disk.peek(path)).toString('latin1').match(FINISHED) ?? [];
      const left = values.filter((value) => subjects.some(({ finished }) => finished.has(value)));
      run.check(left.length === 0, `${path} of ${name} still has ${left.slice(0, 5)}`);
    }
  }
  for (const { finished } of subjects) if (finished.size > 0) run.mark('erasure: erased', finished.size);
}

export const erasure: ClusterWorkload = {
  name: 'erasure',
  actors: /^queue-coordinator\//,
  crashPoints: { spliced: 0.02 },
  spills: true,
  marks: ['erasure: crash during a rewrite', 'erasure: erased'],
  *start(run) {
    const broker = new Broker(run);
    const { cluster } = run;
    const indexed = yield* broker.createTopic('indexed', SETTINGS);
    const plain = yield* broker.createTopic('plain', SETTINGS);
    const queues = [{ name: 'indexed' }, { name: 'plain', topic: plain.id, partition: id(0) }] as [QueueRef, QueueRef];
    yield* broker.call({ call: 'declareQueue', queue: queues[0], settings: { priorityMax: 1, deliveriesMax: -1 } });
    yield* broker.call({ call: 'bind', queue: queues[0], topic: indexed.id });
    yield* broker.call({ call: 'declareQueue', queue: queues[1] });
    const subjects = [new Subject(broker, indexed, queues[0]), new Subject(broker, plain, queues[1])];
    const traffic = subjects.map((subject) => cluster.spawn(subject.run()));
    yield* crashDuringRewrite(broker, cluster.pick(subjects).topic.partitions[0] as PartitionId);
    // The random faults then meet a node that is erasing.
    yield* cluster.sleep(GRACE_MS);
    function* check(): Task {
      while (!traffic.every((isDone) => isDone()) || cluster.problems.length > 0) yield* cluster.sleep(200);
      // The janitor starts unused partitions 10 s after their node.
      yield* cluster.sleep(ERASE_WITHIN_MS_MIN + 10_000);
      checkDisks(broker, subjects);
      for (const subject of subjects) yield* subject.checkKept();
    }
    return { checks: check() };
  },
};
