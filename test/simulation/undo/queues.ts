/**
 * An operator purges, cleans, resets and deletes queues and groups among the faults, and takes that back or forgets it.
 * An undone mistake may lose no message. Only a full disk may leave a mistake without its entry.
 */
import { FreeSpace } from '../../../src/core/log/free-space.ts';
import { id, type Offset, type PartitionIndex } from '../../../src/model/ids.ts';
import { MIB } from '../../../src/model/limits.ts';
import type { QueueRef, QueueSettings } from '../../../src/model/queues/queue.ts';
import type { Topic } from '../../../src/model/topics/topic.ts';
import { PROPERTY, textHeader } from '../../../src/records/properties.ts';
import type { ReplyOf, Request } from '../../../src/requests/request.ts';
import type { Task } from '../../../src/testing/simulation/cluster.ts';
import type { Run } from '../cluster/run.ts';
import type { ClusterWorkload } from '../cluster/workload.ts';
import { Broker, textOf } from '../queues/broker.ts';

const SHORT_RETENTION = { keepUnconsumed: true, retentionMs: 1_000, segmentMs: 1_000 } as const;
const KEYS = 4;
const MARKS = {
  undone: 'undo: a mistake in a queue',
  forgotten: 'undo: forgotten',
  group: 'undo: a mistake in a group',
} as const;

export const undoQueues: ClusterWorkload = {
  name: 'undo-queues',
  settings: { 'undo.keepMs': 3_600_000 },
  actors: /^(queue-coordinator|coordinator)\//,
  crashPoints: { declared: 0.03, deleted: 0.05, spliced: 0.002 },
  marks: Object.values(MARKS),
  *start(run) {
    const broker = new Broker(run);
    const kinds: Record<string, Partial<QueueSettings>> = {
      plain: {},
      keyed: { ordered: 'key', unackedMax: 2 * KEYS },
      priorities: { priorityMax: KEYS - 1, unackedMax: 40 },
      'indexed-keyed': { ordered: 'key', unackedMax: 2 * KEYS, lengthMax: 1_000_000 },
    };
    const clients: Record<string, Task> = {};
    for (const [name, settings] of Object.entries(kinds))
      clients[`${name} queue`] = new Subject(broker, yield* broker.createTopic(name, SHORT_RETENTION), settings).live();
    return { ...clients, group: group(broker, yield* broker.createTopic('grouped')) };
  },
};

class Operator {
  /** A disk has been full since this was last cleared. */
  wasFull = false;
  readonly #run: Run;
  readonly #subject: string;
  readonly #client;
  #mistakes = 0;

  constructor(run: Run, subject: string) {
    this.#run = run;
    this.#subject = subject;
    this.#client = run.cluster.client(`operator-${subject}`);
    run.cluster.spawn(this.#watchDisks());
  }

  *#watchDisks(): Task {
    const { cluster } = this.#run;
    for (; !this.#run.stopping; yield* cluster.sleep(100))
      this.wasFull ||= cluster.nodes.some(({ inits }) =>
        inits.some(({ metadata }) => FreeSpace.of(metadata).refusal !== null),
      );
  }

  nextId(): { undo: string } {
    return { undo: `${this.#subject}${++this.#mistakes}` };
  }

  call<R extends Request>(request: R): Task<ReplyOf<R['call']>> {
    return this.#run.cluster.call(this.#client, request);
  }

  *attempt<R extends Request>(request: R): Task<ReplyOf<R['call']> | null> {
    const [reply] = yield* this.#run.cluster.pipeline(this.#client, [request]);
    if (!reply) yield* this.#run.cluster.reconnect(this.#client);
    return reply ?? null;
  }

  /**
   * Applies or forgets the subject's entries, the latest first. Returns their number.
   * @param recreate is for a purged queue whose later deletion was not kept.
   */
  *settleAll(action: 'apply' | 'forget', recreate?: () => Task<unknown>): Task<number> {
    const ids = new Set<string>();
    for (;;) {
      const own = (yield* this.call({ call: 'undo', action: 'list' })).entries.find(
        ({ subject }) => subject === this.#subject,
      );
      if (own === undefined) return ids.size;
      ids.add(own.id);
      const isSettled = (yield* this.attempt({ call: 'undo', action, id: own.id })) !== null;
      if (!isSettled && recreate !== undefined) yield* recreate();
    }
  }

  /** A node that lags may have hidden an earlier entry, whose undo would now be a mistake. Returns 1 if it has undone one. */
  *undoLatest(): Task<number> {
    const id = `${this.#subject}${this.#mistakes}`;
    for (let count = 0; ; count = 1) {
      if ((yield* this.call({ call: 'undo', action: 'list', id })).entries.length === 0) return count;
      yield* this.attempt({ call: 'undo', action: 'apply', id });
    }
  }
}

class Subject {
  readonly #broker: Broker;
  readonly #topic: Topic;
  readonly #settings: Partial<QueueSettings>;
  readonly #queue: QueueRef;
  readonly #operator: Operator;
  /** The confirmed messages that are neither acked nor dropped for good. */
  readonly #owed = new Set<string>();
  readonly #acked = new Set<string>();
  #published = 0;
  /** A deletion, a reset and their undo may repeat the messages before this one. */
  #repeatsBefore = 0;

  constructor(broker: Broker, topic: Topic, settings: Partial<QueueSettings>) {
    const { name } = topic;
    this.#broker = broker;
    this.#topic = topic;
    this.#settings = { leaseMs: 1_000, deliveriesMax: -1, ...settings };
    this.#queue = settings.priorityMax || settings.lengthMax ? { name } : { name, topic: topic.id, partition: id(0) };
    this.#operator = new Operator(broker.run, name);
  }

  *live(): Task {
    const { run, cluster } = this.#broker;
    yield* this.#declare();
    while (!run.stopping) {
      yield* this.#carryOn();
      yield* this.#makeMistakes();
    }
    // A delayed attempt may have made a mistake again.
    yield* cluster.sleep(15_000);
    if ((yield* this.#operator.settleAll('apply', () => this.#declare())) > 0) this.#repeatsBefore = this.#published;
    yield* this.#declare();
    for (let left = 1; left > 0; ) {
      yield* this.#work(1_000, 0);
      const { report } = yield* this.#broker.call({ call: 'describeQueue', queue: this.#queue });
      left = report.ready + report.leased + report.delayed;
    }
    run.check(this.#owed.size === 0, `queue ${this.#queue.name} has lost ${[...this.#owed].slice(0, 10)}`);
  }

  #declare(): Task<unknown> {
    const { name, id: topic } = this.#topic;
    return this.#operator.call({
      call: 'defineQueue',
      name,
      create: 'native',
      settings: this.#settings,
      topics: [topic],
    });
  }

  *#carryOn(): Task {
    const { random } = this.#broker.run;
    const messages = Array.from({ length: 1 + random.below(80) }, () => {
      const key = random.below(KEYS);
      const value = Buffer.from(`${key}/${this.#published++}`);
      return { topic: this.#topic.id, key: Uint8Array.of(key), value, headers: [textHeader(PROPERTY.priority, key)] };
    });
    for (const value of yield* this.#broker.send(messages)) this.#owed.add(value);
    for (let left = random.below(4); left > 0; left--) yield* this.#work(1 + random.below(30), 0.3);
  }

  *#work(messagesMax: number, failureRate: number): Task {
    const [broker, queue] = [this.#broker, this.#queue];
    const { random } = broker.run;
    const { messages = [] } =
      (yield* broker.attempt({ call: 'acquire', queue, messagesMax, bytesMax: MIB, waitMs: 200 })) ?? {};
    for (const value of messages.map(textOf))
      broker.run.check(
        !this.#acked.has(value) || Number(value.split('/')[1]) < this.#repeatsBefore,
        `${queue.name}: ${value} came again after its ack`,
      );
    // The others stay leased.
    const settled = messages.filter(() => !random.chance(failureRate / 3));
    const settlements = settled.map(({ position, leaseId }) => {
      const action = random.chance(failureRate) ? ('nack' as const) : ('ack' as const);
      return { first: position, last: position, leaseId, action, delayMs: 3_000 };
    });
    if (settlements.length === 0) return;
    const { outcomes = [] } = (yield* broker.attempt({ call: 'settle', queue, settlements })) ?? {};
    for (const [index, value] of settled.map(textOf).entries()) {
      if (settlements[index]?.action !== 'ack') continue;
      this.#owed.delete(value);
      if ('leaseId' in (outcomes[index] ?? {})) this.#acked.add(value);
    }
  }

  *#makeMistakes(): Task {
    const { run, cluster } = this.#broker;
    const operator = this.#operator;
    operator.wasFull = false;
    let replaces = false;
    for (let left = 1 + run.random.below(2); left > 0; left--) {
      replaces = (yield* this.#mistake()) || replaces;
      yield* this.#carryOn();
      yield* cluster.sleep(0, 2_500);
    }
    const forgets = run.random.chance(0.15);
    run.mark(
      forgets ? MARKS.forgotten : MARKS.undone,
      yield* operator.settleAll(forgets ? 'forget' : 'apply', () => this.#declare()),
    );
    yield* this.#declare();
    if (forgets || operator.wasFull) this.#owed.clear();
    if (replaces) this.#repeatsBefore = this.#published;
  }

  /** Returns true if the mistake or its undo may repeat acked messages. */
  *#mistake(): Task<boolean> {
    const { cluster, run } = this.#broker;
    const [operator, queue] = [this.#operator, this.#queue];
    const undo = operator.nextId();
    const kind = cluster.pick(['purge', 'purge', 'clean', 'delete', 'topic' in queue ? 'reset' : 'delete'] as const);
    if (kind === 'purge') yield* operator.attempt({ call: 'purgeQueue', queue, ...undo });
    else if (kind === 'clean') {
      const { messages = [] } =
        (yield* operator.attempt({ call: 'browseQueue', queue, from: 0, messagesMax: 20 })) ?? {};
      for (const { position } of messages.filter(() => run.random.chance(0.5)))
        yield* operator.attempt({ call: 'changeMessage', queue, action: 'remove', position, ...undo });
    } else {
      this.#repeatsBefore = Number.POSITIVE_INFINITY;
      if (kind === 'reset')
        yield* operator.attempt({ call: 'resetQueue', queue, to: cluster.pick(['begin', 'end'] as const), ...undo });
      else yield* operator.attempt({ call: 'dropQueue', name: queue.name, ...undo });
      if (kind === 'delete' && run.random.chance(0.5)) yield* this.#declare();
    }
    return kind === 'delete' || kind === 'reset';
  }
}

function* group(broker: Broker, topic: Topic): Task {
  const { run } = broker;
  const name = 'billing';
  const operator = new Operator(run, name);
  const place = { topic: topic.id, partition: id<PartitionIndex>(0) };
  for (let offset = 1; !run.stopping; offset++) {
    const offsets = [{ ...place, offset: id<Offset>(offset) }];
    yield* operator.call({ call: 'commit', group: name, member: '', epoch: -1, offsets });
    operator.wasFull = false;
    const mistake = run.random.chance(0.5)
      ? ({ call: 'deleteGroup', group: name } as const)
      : ({ call: 'resetGroup', group: name, places: [{ ...place, to: 'begin' }], dryRun: false } as const);
    const isMade = (yield* operator.attempt({ ...mistake, ...operator.nextId() })) !== null;
    // An attempt without a response may still be under way.
    yield* run.cluster.sleep(isMade ? 0 : 35_000, isMade ? 1_000 : 35_001);
    // A node's list of entries may lag.
    for (let left = 20; ; left--, yield* run.cluster.sleep(1_000)) {
      run.mark(MARKS.group, yield* operator.undoLatest());
      const [part] = (yield* operator.call({ call: 'committed', group: name, places: [place] })).parts;
      if (operator.wasFull || part?.offset === offset) break;
      if (left === 0) return run.cluster.violate(`the group is at ${part?.offset} instead of ${offset}`);
    }
  }
}
