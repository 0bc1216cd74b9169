/**
 * The Kafka transaction workload. Each application turns input offset n into records in several partitions, and commits
 * offset n + 1 in the same transaction. New instances replace old ones, which keep running until they are fenced.
 * Checks atomicity, isolation, fencing, that each input is processed exactly once, and that no transaction hangs.
 * A lag tool follows `__consumer_offsets`, and must see only committed offsets and end with the latest.
 * A share group at each isolation level reads one partition, and must get every record that its level allows.
 */
import { kafkaSessionFactory } from '../../../actors/listener/kafka.ts';
import { coordinatorOf } from '../../../src/core/group/hash.ts';
import { id } from '../../../src/model/ids.ts';
import { OFFSETS_TOPIC } from '../../../src/model/topics/offsets-topic.ts';
import type { Task } from '../../../src/testing/simulation/cluster.ts';
import { describeRecord } from '../../support/kafka/offsets-records.ts';
import { type Run, Tally } from '../cluster/run.ts';
import type { ClusterWorkload } from '../cluster/workload.ts';
import { batchOf } from '../workload.ts';
import { Client, KAFKA_PORT } from './client.ts';
import { competeForOffsets, OVERTAKEN_MARK } from './competing-offsets.ts';
import { Consumer, stableOffset } from './consumer.ts';
import { Producer } from './producer.ts';
import { ShareGroup } from './share-group.ts';

const INPUT = { topic: 'input', partition: 0 };
/** More than an application can process, so that its offsets stay within the log. */
const INPUT_RECORDS = 500;
const OUTPUTS = [0, 1, 2].map((partition) => ({ topic: 'output', partition }));
const SHARED = { topic: 'output', partition: 0 };
const TIMEOUT_MS = 10_000;

interface Transaction {
  readonly name: string;
  readonly application: string;
  readonly input: number;
  readonly records: string[];
  /** `requested`: the commit was sent by an instance that was not known to be fenced, and has not succeeded yet. */
  commit: 'never' | 'requested' | 'acknowledged';
}

export const transactions: ClusterWorkload = {
  name: 'transactions',
  settings: { 'kafka.enabled': true },
  listeners: [{ name: 'kafka', port: KAFKA_PORT, setup: () => kafkaSessionFactory }],
  actors: /^(produce|transactions|coordinator|queue-coordinator|share-sessions|connection)\//,
  crashPoints: { ending: 0.03, ended: 0.05, settled: 0.03 },
  marks: [
    'transactions: commit in version 1',
    'transactions: commit in version 2',
    'transactions: abort',
    'transactions: fenced instance',
    'transactions: abandoned transaction',
    OVERTAKEN_MARK,
    'transactions: record read',
    'transactions: offset seen by a lag tool',
    'transactions: shared record accepted',
    'transactions: uncommitted record shared',
    'transactions: share session closed',
    'transactions: share session lost',
    'transactions: share fetch outlived its session',
    'transactions: wrong share session epoch',
  ],
  *start(run) {
    const { id: topic } = yield* run.createTopic(INPUT.topic);
    yield* run.createTopic('output', OUTPUTS.length);
    const batch = batchOf(
      Array.from({ length: INPUT_RECORDS }, () => 'input ~0'),
      run.now,
    );
    yield* run.cluster.call(run.cluster.client('input'), {
      call: 'produce',
      acks: 'all',
      timeoutMs: 2_500,
      parts: [{ topic, partition: id(0), batch }],
    });
    return { applications: new Applications(run).runAndCheck() };
  },
};

class Applications {
  readonly #run: Run;
  readonly #transactions: Transaction[] = [];
  readonly #byRecord = new Map<string, Transaction>();
  /** The number of each application's latest instance that has completed InitProducerId. */
  readonly #latest = new Map<string, number>();
  /** Each application's offset according to `__consumer_offsets`. */
  readonly #watched = new Map<string, number>();
  /** The records whose write to {@link SHARED} was acknowledged. */
  readonly #shared: string[] = [];

  constructor(run: Run) {
    this.#run = run;
  }

  *runAndCheck(): Task {
    const run = this.#run;
    const live = OUTPUTS.map((place) => new Consumer(run, 'live consumer', place));
    for (const consumer of live) run.cluster.spawn(this.#consume(consumer));
    for (const application of ['app-1', 'app-2']) run.cluster.spawn(this.#watchOffsets(application));
    const clean = new ShareGroup(run, 'read_committed', SHARED, (record) => this.#expectCommitted(record));
    const dirty = new ShareGroup(run, 'read_uncommitted', SHARED, (record) => {
      if (this.#byRecord.get(record)?.commit === 'never') run.mark('transactions: uncommitted record shared');
    });
    for (const group of [clean, dirty]) run.cluster.spawn(group.start());
    yield* run.all([
      this.#supervise('app-1', 1),
      this.#supervise('app-2', 2),
      this.#abandon(),
      competeForOffsets(run, INPUT),
    ]);
    const late = OUTPUTS.map((place) => new Consumer(run, 'late consumer', place));
    for (const consumer of late) run.cluster.spawn(this.#consume(consumer));
    yield* run.expectAll('partitions with a hanging transaction', () =>
      OUTPUTS.map(({ partition }) => partition).filter(
        (index) => !late[index]?.isAtEnd || live[index]?.position !== late[index].position,
      ),
    );
    const visible = new Tally();
    for (const [index, { records }] of late.entries()) {
      run.check(`${records}` === `${live[index]?.records}`, `two consumers disagree about partition ${index}`);
      for (const record of records) run.check(visible.add(record) === 1, `${record} is stored twice`);
    }
    run.mark('transactions: record read', visible.size);
    const committed = this.#transactions.filter(({ name, records, commit }) => {
      const missing = visible.lacking(records);
      const isCommitted = commit === 'acknowledged' || missing.length < records.length;
      run.check(!isCommitted || missing.length === 0, `${name} is committed without ${missing}`);
      return isCommitted;
    });
    yield* run.expectAll('committed records that the read_committed share group lacks', () =>
      clean.received.lacking(late[SHARED.partition]?.records ?? []),
    );
    yield* run.expectAll('records that the read_uncommitted share group lacks', () =>
      dirty.received.lacking(this.#shared),
    );
    for (const application of this.#latest.keys()) {
      const inputs = committed.filter((each) => each.application === application).map(({ input }) => input);
      const offset = yield* stableOffset(run, new Client(run, 'checker'), application, INPUT);
      run.check(
        inputs.length === offset && inputs.every((input, index) => input === index),
        `${application} is at offset ${offset}, but has processed ${inputs}`,
      );
      yield* run.expectAll('applications whose last offset the lag tool lacks', () =>
        (this.#watched.get(application) ?? 0) === offset ? [] : [application],
      );
    }
  }

  *#watchOffsets(application: string): Task {
    const run = this.#run;
    const place = { topic: OFFSETS_TOPIC.name, partition: coordinatorOf(application) - 1 };
    const consumer = new Consumer(run, 'lag tool', place, describeRecord);
    for (;;)
      for (const record of yield* consumer.poll()) {
        if (!record.startsWith(`${application} ${INPUT.topic}:`)) continue;
        const offset = Number.parseInt(record.split('=')[1] as string, 10);
        const isRequested = this.#transactions.some(
          (one) => one.application === application && one.input === offset - 1 && one.commit !== 'never',
        );
        run.check(isRequested, `a lag tool saw ${record}, whose transaction is open, aborted or fenced`);
        this.#watched.set(application, offset);
        run.mark('transactions: offset seen by a lag tool');
      }
  }

  *#consume(consumer: Consumer): Task {
    for (;;) for (const record of yield* consumer.poll()) this.#expectCommitted(record);
  }

  #expectCommitted(record: string): void {
    this.#run.check(
      (this.#byRecord.get(record)?.commit ?? 'never') !== 'never',
      `a read_committed consumer saw ${record}, whose transaction is open, aborted or fenced`,
    );
  }

  /** Starts a new instance when the current one has failed, and sometimes although it is healthy. */
  *#supervise(application: string, version: 1 | 2): Task {
    const run = this.#run;
    const instances: (() => boolean)[] = [];
    while (!run.stopping) {
      const number = instances.length + 1;
      const producer = new Producer(run, application, `${application}.${number}`, version);
      yield* producer.init(TIMEOUT_MS);
      this.#latest.set(application, number);
      const isDone = run.cluster.spawn(this.#process(producer, application, number, version));
      instances.push(isDone);
      for (const end = run.now + run.random.between(1_000, 5_000); run.now < end && !isDone(); )
        yield* run.cluster.sleep(100);
    }
    while (!instances.every((isDone) => isDone())) yield* run.cluster.sleep(100);
  }

  *#process(producer: Producer, application: string, number: number, version: 1 | 2): Task {
    const run = this.#run;
    const isFenced = (): boolean => this.#latest.get(application) !== number;
    let input = yield* stableOffset(run, producer.client, application, INPUT);
    while (!run.stopping) {
      const transaction = this.#begin(application, input);
      if (!(yield* this.#write(producer, transaction)) || !(yield* producer.sendOffset(application, INPUT, input + 1)))
        break;
      yield* run.cluster.sleep(0, 200);
      const commits = run.random.chance(0.75);
      const wasFenced = isFenced();
      if (commits && !wasFenced) transaction.commit = 'requested';
      if (!(yield* producer.end(commits))) break;
      run.mark(commits ? `transactions: commit in version ${version}` : 'transactions: abort');
      if (!commits) continue;
      run.check(!wasFenced, `${transaction.name} was committed by a fenced instance`);
      transaction.commit = 'acknowledged';
      input++;
    }
    if (isFenced()) run.mark('transactions: fenced instance');
    producer.client.close();
  }

  /** Producers that vanish in the middle of a transaction, which only its timeout can end. */
  *#abandon(): Task {
    const run = this.#run;
    for (let number = 1; !run.stopping; number++) {
      const name = `vanishing-${number}`;
      const producer = new Producer(run, name, name, run.cluster.pick([1, 2]));
      yield* producer.init(1_000);
      if (yield* this.#write(producer, this.#begin(name, 0))) run.mark('transactions: abandoned transaction');
      producer.client.close();
      yield* run.cluster.sleep(2_000, 8_000);
    }
  }

  #begin(application: string, input: number): Transaction {
    const name = `${application}!${this.#transactions.length}`;
    const transaction: Transaction = { name, application, input, records: [], commit: 'never' };
    this.#transactions.push(transaction);
    return transaction;
  }

  *#write(producer: Producer, transaction: Transaction): Task<boolean> {
    const { cluster, random } = this.#run;
    for (let batches = 1 + random.below(3); batches > 0; batches--) {
      const record = `${transaction.name}#${transaction.records.length} ~0`;
      transaction.records.push(record);
      this.#byRecord.set(record, transaction);
      const place = cluster.pick(OUTPUTS);
      if (!(yield* producer.send(place, [record]))) return false;
      if (place.partition === SHARED.partition) this.#shared.push(record);
      yield* cluster.sleep(0, 100);
    }
    return true;
  }
}
