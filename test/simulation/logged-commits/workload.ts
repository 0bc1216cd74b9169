/**
 * The workload of logged commits. As with keyed actors, one task copies transfers from an inbox to a repartition topic. A
 * task for each partition of that topic debits an account, sends the credit through the same topic, writes to a journal
 * and replies. Commits take all three forms of src/plugins/worker/commit.ts, and replaced owners keep running.
 *
 * Meanwhile a caller describes the state topic after its replies, a lag tool reads the group's offsets, and a backup takes
 * cuts. All that they have seen is checked against the final logs.
 */
import { packSteps } from '../../../actors/state/record.ts';
import { type TransactionsResponse, transactionsAddress } from '../../../actors/transactions/contract.ts';
import { decodeValue, encodeValue } from '../../../runtime/transport/envelope.ts';
import { crc32c } from '../../../src/client/checksum.ts';
import { transactionsOf } from '../../../src/core/transaction/hash.ts';
import type { TransactionRecord } from '../../../src/core/transaction/record.ts';
import { EPOCH_LAST, NONE } from '../../../src/core/transaction/transaction.ts';
import { actorTopicsOf } from '../../../src/model/components/keyed-actors.ts';
import { id, type PartitionId } from '../../../src/model/ids.ts';
import type { Topic } from '../../../src/model/topics/topic.ts';
import type { Task } from '../../../src/testing/simulation/cluster.ts';
import type { Run } from '../cluster/run.ts';
import type { ClusterWorkload } from '../cluster/workload.ts';
import { Cuts } from './cuts.ts';
import { History } from './history.ts';
import { crashActor, Owners, POSITION, type Turn } from './owners.ts';
import {
  attempt,
  batchOf,
  createActorTopics,
  type Entry,
  logOf,
  Process,
  Session,
  type Source,
  type StoredEntry,
  sourcesOf,
} from './plugin.ts';

const PLUGIN = 'bank';
const GROUP = `plugin.${PLUGIN}`;
const CALLER = { topic: actorTopicsOf(PLUGIN).reply, mailbox: 'c'.repeat(32) };
const ACCOUNTS = 6;
/** More than the tasks can process. */
const TRANSFERS = 300;
const FAILOVER_MS = 1_000;

type Topics = Readonly<Record<'inbox' | 'repartition' | 'state' | 'journal', Topic>>;

export const loggedCommits: ClusterWorkload = {
  name: 'logged-commits',
  actors: /^(transactions|coordinator|replies|plugin-gateway|partition)\b/,
  // `ended` and `owed` are deferred, so a crash before either has the coordinator repeat what it has sent.
  crashPoints: { joined: 0.01, ending: 0.01, 'ending owed': 0.01, ended: 0.01, offsets: 0.01, settled: 0.02 },
  marks: [
    'logged-commits: logged commit',
    'logged-commits: opened commit',
    'logged-commits: staged commit',
    'logged-commits: interrupted commit',
    'logged-commits: commit without a response',
    'logged-commits: attempt of a deposed owner',
    'logged-commits: restored state',
    'logged-commits: last epoch',
    'logged-commits: state described after a reply',
    'logged-commits: offset seen by a lag tool',
    'logged-commits: cut with owed offsets',
  ],
  *start(run) {
    const inbox = yield* run.createTopic(actorTopicsOf(PLUGIN).inbox);
    const journal = yield* run.createTopic('journal');
    const bank = new Bank(run, { inbox, journal, ...(yield* createActorTopics(run, PLUGIN, 2)) });
    yield* bank.setUp();
    return { bank: bank.runAndCheck() };
  },
};

const amountOf = ({ value }: Entry): number => Number.parseInt(value, 10);

class Bank {
  readonly #run: Run;
  readonly #topics: Topics;
  readonly #history: History;
  readonly #cuts: Cuts;
  readonly #tasks: readonly Owners[];
  /** The partitions to which the tasks write. */
  readonly #logs: readonly PartitionId[];
  /** The latest epoch of each state partition, and since when it has had that. */
  readonly #epochs = new Map<PartitionId, { readonly epoch: number | undefined; readonly since: number }>();

  constructor(run: Run, topics: Topics) {
    const { inbox, repartition, state, journal } = topics;
    this.#run = run;
    this.#topics = topics;
    this.#history = new History(run);
    this.#cuts = new Cuts(run);
    this.#logs = [repartition, state, journal].flatMap(({ partitions }) => partitions);
    const copy = { handle: (message: Entry, turn: Turn) => turn.send(this.#homeOf(message.key), message) };
    const plans = [
      { source: { topic: inbox, index: 0 }, ...copy },
      ...sourcesOf(repartition).map((source) => ({
        source,
        state: logOf({ topic: state, index: source.index }),
        handle: (message: Entry, turn: Turn) => this.#book(message, turn),
      })),
    ];
    this.#tasks = plans.map((plan) => new Owners(run, this.#history, { group: GROUP, caller: CALLER, ...plan }));
  }

  #homeOf(account: string): PartitionId {
    const { partitions } = this.#topics.repartition;
    return partitions[Number(account) % partitions.length] as PartitionId;
  }

  /** A message is a debit, such as `-5 to 3`, or a credit, such as `5`. */
  #book(message: Entry, turn: Turn): void {
    const [amount, payee = ''] = [amountOf(message), message.value.split(' ')[2]];
    turn.set(message.key, turn.get(message.key) + amount);
    turn.send(logOf({ topic: this.#topics.journal, index: 0 }), { key: message.key, value: `${amount}` });
    if (amount < 0) turn.send(this.#homeOf(payee), { key: payee, value: `${-amount}` });
  }

  /** Sends the request through random nodes until it succeeds. */
  #insist<T>(request: (process: Process) => Task<T>): Task<T> {
    return this.#run.retry(() => attempt(this.#run, request(new Process(this.#run))));
  }

  *setUp(): Task {
    const run = this.#run;
    const transfers = Array.from({ length: TRANSFERS }, () => ({
      key: `${run.random.below(ACCOUNTS)}`,
      value: `-${1 + run.random.below(99)} to ${run.random.below(ACCOUNTS)}`,
    }));
    const append = { type: 'append', acks: 'all', bytes: batchOf(run, transfers) } as const;
    yield* this.#insist((process) => process.partition(logOf({ topic: this.#topics.inbox, index: 0 }), append));
    for (const { plan } of this.#tasks) yield* this.#useUpEpochs(plan.source);
    yield* this.#cuts.begin();
  }

  /** Writes an epoch shortly before the last one to the coordinator's log, and has the coordinator replay it. */
  *#useUpEpochs(source: Source): Task {
    const run = this.#run;
    const { transaction, writer } = yield* this.#insist((process) => new Session(process, GROUP, source).open());
    const record: TransactionRecord = {
      ...{ transaction, at: run.now, type: 'opened', timeoutMs: 10_000, lastProducer: NONE, lastEpoch: NONE },
      ...{ producer: writer.producer, epoch: EPOCH_LAST - 5 - run.random.below(40) },
    };
    const log = id<PartitionId>(transactionsOf(transaction));
    for (const { bytes } of packSteps([[record]], { encode: encodeValue, decode: decodeValue, crc32c }, run.now))
      yield* this.#insist((process) => process.partition(log, { type: 'append', acks: 'all', bytes }));
    for (const { router } of run.cluster.nodes.flatMap(({ shards }) => shards))
      crashActor(router.cells.get(`transactions/${log}`));
  }

  *runAndCheck(): Task {
    const run = this.#run;
    const observers = [this.#watchLeaders(), this.#takeReplies(), this.#takeCuts()];
    yield* run.all([...this.#tasks.flatMap((task) => [task.supervise(), this.#watchOffset(task)]), ...observers]);
    yield* run.all(this.#tasks.map(({ transaction }) => this.#awaitEnd(transaction)));
    const logs = new Map<PartitionId, readonly StoredEntry[]>();
    for (const log of this.#logs) logs.set(log, (yield* this.#insist((process) => process.readToEnd(log))).entries);
    for (const [log, entries] of logs) this.#history.found(log, entries);
    let total = 0;
    for (const { transaction, plan } of this.#tasks) {
      const offset = Math.max(0, yield* this.#insist((process) => process.offsetOf(GROUP, plan.source)));
      this.#history.check(transaction, offset);
      if (plan.state === undefined) continue;
      const balances = new Map(logs.get(plan.state)?.map((entry) => [entry.key, amountOf(entry)]));
      for (const [key, balance] of balances) if (key !== POSITION) total += balance;
      for (const entry of logs.get(logOf(plan.source)) ?? [])
        if (entry.offset >= offset) total += Math.max(0, amountOf(entry));
    }
    run.check(total === 0, `the balances and the credits under way add up to ${total}`);
  }

  /** No new owner helps: the coordinator must end the transaction and store the offsets by itself. */
  *#awaitEnd(transaction: string): Task {
    const ask = { type: 'transact', ask: { call: 'inspect', transaction } };
    for (;;) {
      const { result } = yield* this.#insist(function* (process) {
        const coordinator = process.leaderOf(transactionsOf(transaction), transactionsAddress);
        return yield* process.ask<TransactionsResponse>(coordinator, ask);
      });
      // A commit that is still on its way to the coordinator, and the offsets, get this time too.
      yield* this.#run.cluster.sleep(3_000);
      const state = result.ok && result.value.call === 'inspect' ? result.value.report.state : '';
      if (['empty', 'committed', 'aborted'].includes(state)) return;
    }
  }

  *#watchLeaders(): Task {
    for (const run = this.#run; !run.stopping; yield* run.cluster.sleep(100))
      for (const log of this.#topics.state.partitions) this.#isFailingOver(log);
  }

  /** A leader describes its partition without asking a quorum, so around a failover it may report an old end. */
  #isFailingOver(log: PartitionId): boolean {
    const { cluster, now } = this.#run;
    const { epoch } = cluster.state.placementOf(log) ?? {};
    const known = this.#epochs.get(log) ?? { epoch, since: 0 };
    const since = known.epoch === epoch ? known.since : now;
    this.#epochs.set(log, { epoch, since });
    return (
      now - since < FAILOVER_MS || cluster.nodes.filter(({ up, metadata }) => up && metadata?.leads(log)).length > 1
    );
  }

  *#takeReplies(): Task {
    const run = this.#run;
    const client = run.cluster.client('caller');
    for (let receipt = 0; !run.stopping; ) {
      const polled = yield* this.#insist((process) => process.poll(CALLER, receipt));
      ({ receipt } = polled);
      const commits = polled.replies.flatMap(
        ({ value }) => this.#history.commits.get(`${Buffer.from(value ?? [])}`) ?? [],
      );
      for (const commit of commits) commit.isReplied = true;
      if (commits.length === 0) continue;
      // The request times out before the broker stops waiting for the commits.
      const [described] = yield* run.cluster.pipeline(client, [
        { call: 'describeTopic', name: this.#topics.state.name },
      ]);
      if (!described) client.leave(false);
      const ends = new Map(described?.partitions.flatMap((one) => ('end' in one ? [[one.id, one.end] as const] : [])));
      for (const log of ends.keys()) if (this.#isFailingOver(log)) ends.delete(log);
      const what = `the description after a reply at ${Math.round(run.cluster.world.clock.monotonic())} ms`;
      for (const { task, offset } of commits) this.#history.sightings.push({ what, task, offset, ends });
      run.mark('logged-commits: state described after a reply', Math.min(1, ends.size));
    }
  }

  /** Asks the group's coordinator itself, because a client's request would wait for the commits. */
  *#watchOffset({ transaction: task, plan }: Owners): Task {
    const run = this.#run;
    const highWatermark = { type: 'find', at: 'end', uncommitted: true } as const;
    for (let seen = 0; !run.stopping; yield* run.cluster.sleep(0, 200)) {
      const offset = yield* this.#insist((process) => process.offsetOf(GROUP, plan.source));
      const commit = [...this.#history.commits.values()].findLast((one) => one.task === task && one.offset === offset);
      if (offset === seen || commit === undefined) continue;
      seen = offset;
      for (const log of commit.writes.keys()) {
        const { offset: end } = yield* this.#insist((process) => process.partition<'found'>(log, highWatermark));
        this.#history.sightings.push({ what: 'a lag tool', task, offset, ends: new Map([[log, end]]) });
      }
      run.mark('logged-commits: offset seen by a lag tool');
    }
  }

  /** Reading the state logs is slow, so that waits until the faults have ended. */
  *#takeCuts(): Task {
    const run = this.#run;
    const cuts = [];
    for (; !run.stopping; yield* run.cluster.sleep(1_000, 5_000)) cuts.push(yield* this.#cuts.take());
    for (const [index, cut] of cuts.entries()) {
      const ends = new Map(this.#logs.map((log) => [log, cut.logs.find((one) => one.log === log)?.end ?? 0]));
      for (const { transaction: task, plan } of this.#tasks) {
        const offset = yield* this.#cuts.offsetIn(cut, GROUP, task, plan.source);
        // The batches of the other forms may be there as an open transaction, which a restore aborts.
        this.#history.sightings.push({ what: `cut ${index}`, task, offset, ends, excludes: ['logged'] });
      }
    }
  }
}
