/** The successive owners of one task. A replaced owner keeps running until a request fails. */
import type { Cell } from '../../../runtime/kernel/cell.ts';
import { transactionsOf } from '../../../src/core/transaction/hash.ts';
import { id, type PartitionId } from '../../../src/model/ids.ts';
import type { DirectReply } from '../../../src/model/replies.ts';
import type { Task } from '../../../src/testing/simulation/cluster.ts';
import type { Run } from '../cluster/run.ts';
import { type Commit, type History, signed } from './history.ts';
import { attempt, type Entry, type Form, logOf, Process, Session, type Source } from './plugin.ts';

/** What a handler does within one commit. */
export interface Turn {
  get(key: string): number;
  set(key: string, value: number): void;
  send(log: PartitionId, entry: Entry): void;
}

export interface Plan {
  readonly group: string;
  readonly source: Source;
  /** A task without a store only copies, and does not reply. */
  readonly state?: PartitionId;
  readonly caller: Pick<DirectReply, 'topic' | 'mailbox'>;
  handle(message: Entry, turn: Turn): void;
}

interface Store {
  readonly values: Map<string, number>;
  readTo: number;
}

export function crashActor(cell: Cell | undefined): void {
  if (cell?.context) cell.crashed(new Error('injected crash'), 'injected');
}

/** The key under which each commit stores its own offset. */
export const POSITION = 'position';
const FORMS: readonly Form[] = ['logged', 'logged', 'logged', 'logged', 'opened'];
/** The share of the commits that meet a crash of their own while the faults last. */
const INTERRUPTED = 0.2;

export class Owners {
  readonly plan: Plan;
  readonly transaction: string;
  readonly #run: Run;
  readonly #history: History;
  /** The number of the latest owner that has begun to open the transactional id, and of the latest that has done so. */
  #opening = 0;
  #opened = 0;
  /** Of the latest successful commit of each form. */
  readonly #durationMs: Record<Form, number> = { logged: 0, opened: 0, staged: 0 };

  constructor(run: Run, history: History, plan: Plan) {
    this.#run = run;
    this.#history = history;
    this.plan = plan;
    this.transaction = new Session(new Process(run), plan.group, plan.source).transaction;
  }

  /** Starts a new owner when the current one has failed, and sometimes although it is healthy. */
  *supervise(): Task {
    const run = this.#run;
    const { cluster } = run;
    const owners: (() => boolean)[] = [];
    let store: Store | undefined;
    while (!run.stopping) {
      const number = ++this.#opening;
      const { group, source } = this.plan;
      const session = yield* run.retry(() => attempt(run, new Session(new Process(run), group, source).open()));
      this.#opened = number;
      // A process that has failed keeps its store, and reads only the rest.
      if (store === undefined || !owners.at(-1)?.() || run.random.chance(0.3)) store = { values: new Map(), readTo: 0 };
      const isDone = cluster.spawn(attempt(run, this.#own(session, number, store)));
      owners.push(isDone);
      const end = run.now + run.random.between(300, 4_000);
      do yield* cluster.sleep(1, 100);
      while (run.now < end && !isDone());
    }
    while (!owners.every((isDone) => isDone())) yield* cluster.sleep(100);
  }

  *#own(session: Session, number: number, store: Store): Task {
    const run = this.#run;
    const { source, state } = this.plan;
    let offset = yield* this.#restore(session.process, number, store);
    // A process stages its offsets until it learns that all nodes understand logged commits.
    let staged = run.random.chance(0.3) ? 1 + run.random.below(2) : 0;
    while (!run.stopping) {
      const { entries } = yield* session.process.tail(logOf(source), Math.max(0, offset), 500);
      const messages = entries.slice(0, 1 + run.random.below(state === undefined ? 2 : 6));
      if (messages.length === 0) {
        // Only markers and aborted records may have arrived.
        yield* run.cluster.sleep(20, 100);
        continue;
      }
      const range = { from: Math.max(0, offset), offset: (messages.at(-1)?.offset ?? 0) + 1 };
      const form = staged-- > 0 || offset < 0 ? 'staged' : run.cluster.pick(FORMS);
      const { commit, changes } = this.#prepare(messages, store, { ...range, form, isDeposed: number < this.#opened });
      if (commit.isDeposed) run.mark('logged-commits: attempt of a deposed owner');
      const { producer } = session.writer;
      const startedAt = run.now;
      if (run.phase === 'faults' && run.random.chance(INTERRUPTED)) run.cluster.spawn(this.#interrupt(commit));
      const ends = yield* session.commit(commit);
      this.#durationMs[form] = run.now - startedAt;
      if (session.writer.producer !== producer) run.mark('logged-commits: last epoch');
      commit.isAcknowledged = true;
      ({ offset } = commit);
      for (const [key, value] of changes) store.values.set(key, value);
      if (state !== undefined) store.readTo = ends.get(state) ?? store.readTo;
      if (run.random.chance(0.6)) yield* run.cluster.sleep(0, state === undefined ? 1_200 : 200);
    }
  }

  /**
   * Crashes the coordinator, a partition or the node of either at some moment of the commit. No record is written between
   * the decision and the response, so the driver's crash points do not reach those steps.
   */
  *#interrupt({ form, writes }: Commit): Task {
    const run = this.#run;
    const { cluster, random } = run;
    yield* cluster.sleep(0, Math.max(0, this.#durationMs[form]));
    const coordinator = id<PartitionId>(transactionsOf(this.transaction));
    const log = random.chance(0.7) ? coordinator : cluster.pick([...writes.keys()]);
    const node = cluster.nodes.find(({ serving, metadata }) => serving && metadata?.leads(log));
    if (node === undefined || run.stopping) return;
    const name = `${log === coordinator ? 'transactions' : 'partition'}/${log}`;
    cluster.trace(`fault: interrupted commit at ${name} on ${node.name}`);
    if (random.chance(0.2)) {
      const { shardCount } = node;
      node.crash(cluster.pick(['process', 'power']));
      node.start(shardCount);
    } else for (const { router } of node.shards) crashActor(router.cells.get(name));
    run.mark('logged-commits: interrupted commit');
  }

  /** Returns the group's offset, or -1. */
  *#restore(process: Process, number: number, store: Store): Task<number> {
    const { group, source, state } = this.plan;
    if (state === undefined) return yield* process.offsetOf(group, source);
    const { entries, next } = yield* process.readToEnd(state, store.readTo);
    for (const { key, value } of entries) store.values.set(key, Number.parseInt(value, 10));
    store.readTo = next;
    const offset = yield* process.offsetOf(group, source);
    // A newer owner may have committed between the two reads.
    if (number < this.#opening) return offset;
    const position = store.values.get(POSITION) ?? -1;
    this.#run.check(
      position === offset,
      `${this.transaction} has the state of offset ${position}, but is at ${offset}`,
    );
    this.#run.mark('logged-commits: restored state');
    return offset;
  }

  #prepare(messages: readonly Entry[], store: Store, facts: Pick<Commit, 'from' | 'offset' | 'form' | 'isDeposed'>) {
    const { state, caller, handle } = this.plan;
    const name = `${facts.form}-${this.#history.commits.size}`;
    const writes = new Map<PartitionId, Entry[]>();
    const changes = new Map<string, number>();
    const turn: Turn = {
      get: (key) => changes.get(key) ?? store.values.get(key) ?? 0,
      set: (key, value) => void changes.set(key, value),
      send: (log, { key, value }) =>
        void writes.set(log, [...(writes.get(log) ?? []), { key, value: signed(value, name) }]),
    };
    for (const message of messages) handle(message, turn);
    if (state !== undefined)
      for (const [key, value] of changes.set(POSITION, facts.offset)) turn.send(state, { key, value: `${value}` });
    const replies = state === undefined ? [] : [{ ...caller, value: Buffer.from(name), headers: [] }];
    const outcome = { isAcknowledged: false, isReplied: false, stored: new Map() };
    const commit: Commit = { name, task: this.transaction, ...facts, writes, replies, ...outcome };
    this.#history.commits.set(name, commit);
    return { commit, changes };
  }
}
