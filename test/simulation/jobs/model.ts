/**
 * A seeded model test of the jobs client against simulated nodes. It mixes all calls with kills of workers, deploys, faults
 * of nodes and records from other protocols. model-history.ts has the checks.
 */
import type { NodeInit } from '../../../actors/node.ts';
import type { Jobs, RunningJob } from '../../../src/client/index.ts';
import { HeapBudget } from '../../../src/model/budgets/heap-account.ts';
import { JOB } from '../../../src/model/queues/job.ts';
import { SimulatedCluster } from '../../../src/testing/simulation/cluster.ts';
import { chooseFaults, injectFaults, type SimulatedFault } from '../../../src/testing/simulation/faults.ts';
import { seededShards } from '../../../src/testing/simulation/shards.ts';
import { type Added, type Ending, type Plan, violationsOf } from './model-history.ts';
import { type Program, Programs } from './programs.ts';

const NAME = 'model';
const BUSY_MS = 14_000;
const RECOVERY_MS = 120_000;
const LEASE_MS = 1_500;
const KEPT = 25;
const BEHAVIOURS = ['good', 'good', 'good', 'long', 'flaky', 'flaky', 'bad', 'overrunning', 'postponing'] as const;
const NODE_FAULTS: readonly SimulatedFault[] = [
  'power cut',
  'shard crash',
  'actor crash',
  'slow disk',
  'clean restart',
];
const CLUSTER_FAULTS: readonly SimulatedFault[] = [...NODE_FAULTS, 'isolated node', 'broken link'];
const UNFINISHED = ['delayed', 'waiting', 'running', 'retrying'] as const;

export interface ModelResult {
  readonly violations: readonly string[];
  /** How often each case was reached. */
  readonly marks: Readonly<Record<string, number>>;
}

/** Odd seeds have three nodes. The nodes of every fifth seed do not fail. */
export async function runModel(seed: number): Promise<ModelResult> {
  const standalone = seed % 2 === 0;
  const isCalm = seed % 5 === 0;
  const adjustInit = (init: NodeInit): NodeInit =>
    seed % 3 === 0 ? { ...init, indexBudget: new HeapBudget(512) } : init;
  const cluster = new SimulatedCluster({
    seed,
    standalone,
    shards: seededShards(),
    adjustInit,
    checksInvariants: true,
  });
  const model = new Model(cluster, isCalm);
  cluster.runUntil(() => cluster.problems.length === 0, 60_000, 'the cluster to form');
  const violations = await model.programs
    .run(model.run(), BUSY_MS + RECOVERY_MS)
    .catch((error) => [model.explain(error)]);
  return { violations, marks: model.marks };
}

class Model {
  readonly programs: Programs;
  readonly marks: Record<string, number> = {};
  readonly #cluster: SimulatedCluster;
  readonly #random: SimulatedCluster['world']['random'];
  readonly #isCalm: boolean;
  readonly #added: Added[] = [];
  readonly #results: Promise<unknown>[] = [];
  readonly #violations: string[] = [];
  readonly #history = {
    completedEvents: [] as number[],
    removed: new Set<string>(),
    retried: new Set<string>(),
    wasCleaned: false,
    wereAllRetried: false,
    pauses: [] as [number, number][],
  };
  #isBusy = true;
  #stage = 'setting up';

  constructor(cluster: SimulatedCluster, isCalm: boolean) {
    this.programs = new Programs(cluster);
    this.#cluster = cluster;
    this.#random = cluster.world.random.fork();
    this.#isCalm = isCalm;
  }

  explain(error: Error): string {
    const waiting = this.#added.filter(({ duplicate, outcome }) => duplicate === false && outcome === undefined);
    return `${error.stack}, while ${this.#stage}; without a result: ${JSON.stringify(waiting.slice(0, 3))}`;
  }

  async run(): Promise<string[]> {
    const random = this.#random;
    const limitsKeeping = random.chance(0.3);
    const operator = await this.programs.start();
    await operator.client.admin().createTopic(NAME, { partitions: 1 + random.below(2) });
    const keyed = random.chance(0.3) && { keyConcurrencyMax: 2 };
    const settings = { leaseMs: LEASE_MS, unackedMax: this.#pick([16, 24, 20_000]), backoff: '200ms', ...keyed };
    const jobs = operator.client.jobs(NAME, { settings, onError() {}, ...(limitsKeeping && { keepCompleted: KEPT }) });
    await jobs.on('completed', ({ data }) => void this.#history.completedEvents.push((data as Plan).serial));
    for (const event of ['failed', 'stalled', 'progress'] as const)
      await jobs.on(event, () => this.#mark(`event ${event}`));
    await jobs.schedule('tick', { serial: -1 }, { everyMs: 300, skipIfUnfinished: true });
    const producers = [await this.programs.start(), await this.programs.start()];
    this.#stage = 'adding';
    const working = [this.#deploy(0), this.#deploy(1), this.#deploy(2)];
    await Promise.all([
      ...producers.map((producer) => this.#repeat(900, () => this.#add(producer))),
      this.#repeat(800, () => this.#produce(operator)),
      this.#repeat(300, () => this.#operate(jobs)),
      this.#disturb(),
    ]);
    this.#stage = 'draining';
    await Promise.all(working);
    await this.#insist(() =>
      jobs.unschedule('tick').catch((error) => error.code === 'UNKNOWN_SCHEDULED' || Promise.reject(error)),
    );
    // Requests that have timed out may still be served.
    await this.programs.sleep(12_000);
    await this.#insist(() => jobs.resume());
    for (;;) {
      const counts = await this.#insist(() => jobs.counts());
      this.#stage = `draining ${JSON.stringify(counts)}`;
      if (limitsKeeping && counts.completed > KEPT) this.#violations.push(`${counts.completed} jobs are kept`);
      if (UNFINISHED.every((state) => counts[state] === 0)) break;
      await this.programs.sleep(1_000);
    }
    this.#stage = 'waiting for results';
    await Promise.all(this.#results);
    await this.programs.sleep(1_000);
    const failed = (await this.#insist(() => jobs.list({ state: 'failed', limit: 1_000 }))).jobs;
    const history = {
      ...this.#history,
      added: this.#added,
      endings: await this.#insist(() => endingsOf(operator)),
      failed: failed.map(({ data }) => (data as Plan).serial),
      isCalm: this.#isCalm,
      limitsKeeping,
    };
    for (const { state } of history.endings) this.#mark(state);
    return [...this.#violations, ...violationsOf(history)];
  }

  get #now(): number {
    return this.#cluster.world.clock.now();
  }

  #pick<T>(items: readonly T[]): T {
    return items[this.#random.below(items.length)] as T;
  }

  #mark(name: string): void {
    this.marks[name] = (this.marks[name] ?? 0) + 1;
  }

  /** A call may fail during an outage, but only with an error that says so. */
  readonly #tolerate = (error: { retryable?: boolean; stack?: string }): void => {
    if (!error.retryable) this.#violations.push(`a call has failed: ${error.stack}`);
  };

  async #insist<T>(call: () => Promise<T>): Promise<T> {
    for (;;) {
      try {
        return await call();
      } catch (error) {
        if (!Object(error).retryable) throw error;
        await this.programs.sleep(500);
      }
    }
  }

  async #repeat(pauseMsMax: number, step: () => Promise<unknown>): Promise<void> {
    while (this.#isBusy) {
      await step().catch(this.#tolerate);
      await this.programs.sleep(this.#random.between(0, pauseMsMax));
    }
  }

  async #disturb(): Promise<void> {
    const cluster = this.#cluster;
    const kinds = [
      'process crash' as const,
      ...chooseFaults(this.#random, cluster.standalone ? NODE_FAULTS : CLUSTER_FAULTS),
    ];
    const crashing = this.#repeat(5_000, async () => {
      const cells = cluster.nodes.flatMap(({ shards }) => shards.flatMap(({ router }) => [...router.cells.values()]));
      const coordinators = cells.filter(
        ({ name, context }) => context !== null && name.startsWith('queue-coordinator/'),
      );
      if (this.#isCalm || !this.#random.chance(0.5)) return;
      for (const cell of coordinators) cell.crashed(new Error('injected crash'), 'injected');
    });
    await this.programs.perform(injectFaults(cluster, this.#isCalm ? [] : kinds, BUSY_MS));
    this.#isBusy = false;
    await crashing;
  }

  #plan(isForeign: boolean): Added {
    const random = this.#random;
    const serial = this.#added.length;
    const isContested = random.chance(0.4);
    const job: Added = {
      serial,
      behaviour: this.#pick(BEHAVIOURS),
      id: isContested ? `contested-${(serial >> 4) + random.below(2)}` : `own-${serial}`,
      attempts: this.#pick([1, 1, 2, 3]),
      stallsMax: this.#pick([0, 0, 1]),
      delayMs: this.#pick([0, 0, 0, 5, 700, 6_000]),
      replace: isContested && !isForeign && random.chance(0.4),
      sentAt: this.#now,
      starts: [],
      waived: 0,
    };
    this.#added.push(job);
    return job;
  }

  async #add({ client }: Program): Promise<void> {
    const planned = Array.from({ length: this.#pick([1, 1, 1, 2, 12]) }, () => this.#plan(false));
    const bulk = planned.map(({ serial, behaviour, id, attempts, stallsMax, delayMs, replace }) => ({
      ...{ name: this.#pick(['old', 'new']), data: { serial, behaviour }, id, attempts, stallsMax, delayMs, replace },
      ...{ priority: this.#random.below(2), key: `${this.#random.below(4)}`, backoff: this.#pick([0, 300, 4_000]) },
      ...(behaviour === 'overrunning' && { runMsMax: 100 }),
    }));
    const added = await client.jobs(NAME).addBulk(bulk);
    for (const [index, job] of planned.entries()) {
      const { duplicate, result } = added[index] as (typeof added)[number];
      Object.assign(job, { duplicate, confirmedAt: this.#now });
      if (duplicate || job.replace) this.#mark(duplicate ? 'duplicate' : 'replacing');
      if (duplicate) continue;
      const outcome = this.#insist(() => result()).catch(({ code }) => code);
      this.#results.push(outcome.then((value) => Object.assign(job, { outcome: { value, at: this.#now } })));
    }
  }

  /** As a client of another protocol does, which does not learn whether the id was in use. */
  async #produce({ client }: Program): Promise<void> {
    const { serial, behaviour, id, attempts, stallsMax, delayMs } = this.#plan(true);
    const terms = { [JOB.attempts]: attempts, [JOB.stalls]: stallsMax, [JOB.delay]: delayMs, [JOB.runMs]: 4_000 };
    const headers = Object.fromEntries(Object.entries(terms).map(([name, value]) => [name, `${value}`]));
    await using producer = client.producer();
    const value = JSON.stringify({ serial, behaviour: behaviour === 'overrunning' ? 'good' : behaviour });
    await producer.send({ topic: NAME, value, headers: { ...headers, 'message-id': id, [JOB.name]: 'new' } });
  }

  async #operate(jobs: Jobs): Promise<unknown> {
    const history = this.#history;
    const id = this.#pick(this.#added.slice(-30))?.id ?? 'none';
    const choice = this.#random.between(0, 100);
    if (choice < 25) return (await jobs.cancel(id)) && this.#mark('cancel');
    if (choice < 40) return history.retried.add(id) && (await jobs.retry(id)) && this.#mark('retry');
    if (choice < 55) return history.removed.add(id) && (await jobs.remove(id)) && this.#mark('remove');
    if (choice < 75) return jobs.get(id);
    if (choice < 90) return jobs.list({ state: this.#pick([...UNFINISHED, 'failed', 'completed']), name: 'old' });
    if (choice < 90.5) {
      history.wasCleaned = true;
      return jobs.clean(this.#pick(['delayed', 'waiting', 'retrying', 'failed', 'completed']), { olderThanMs: 500 });
    }
    if (choice >= 94) return this.#pause(jobs);
    if (choice >= 91) return jobs.counts();
    history.wereAllRetried = true;
    return jobs.retryFailed();
  }

  async #pause(jobs: Jobs): Promise<void> {
    try {
      await jobs.pause();
      const from = this.#now;
      await this.programs.sleep(1_000);
      const ticks = (await jobs.list({ state: 'waiting', name: 'tick', limit: 1_000 })).jobs;
      if (ticks.length > 1) this.#violations.push(`${ticks.length} ticks are waiting`);
      this.#history.pauses.push([from, this.#now]);
      this.#mark('pause');
    } finally {
      await this.#insist(() => jobs.resume());
    }
  }

  /** Replaces its worker again and again. Worker 0 is of the old version until the end, and worker 2 is often away. */
  async #deploy(number: number): Promise<void> {
    const random = this.#random;
    for (;;) {
      const program = await this.programs.start();
      const jobs = program.client.jobs(NAME, { onError() {} });
      const isLast = !this.#isBusy;
      const handle = (job: RunningJob) => this.#handle(program, job);
      const handlers = number === 0 && !isLast ? { old: handle } : { old: handle, new: handle, tick: () => -1 };
      const work = (): Promise<void> =>
        jobs.work(
          handlers,
          this.#pick([{ concurrency: 1 }, { concurrency: 3 }, { concurrency: 8, batchStarts: true }]),
        );
      let isClosing = false;
      this.#insist(async () => isClosing || work()).catch((error) => isClosing || this.#tolerate(error));
      if (isLast) return;
      await this.programs.sleep(random.between(300, 5_000));
      if (program.isDead || random.chance(0.5)) {
        program.kill();
        this.#mark('kill');
      } else {
        isClosing = true;
        void jobs.close({ graceMs: this.#pick([0, 500]) }).then(() => program.client.close());
        this.#mark('deploy');
      }
      if (number > 0) await this.programs.sleep(random.between(0, 2_000 * number));
    }
  }

  async #handle(program: Program, { data, attempt, signal, message, progress, postpone }: RunningJob): Promise<number> {
    const { serial, behaviour } = data as Plan;
    const job = this.#added[serial] as Added;
    if (program.isDead) return new Promise(() => {});
    job.starts.push(message.leaseId);
    if (this.#isBusy && this.#random.chance(0.01)) program.kill();
    signal.addEventListener('abort', () => signal.reason.code === 'CLOSED' && job.waived++);
    if (behaviour === 'long') progress(50);
    await program.sleep(
      behaviour === 'long' ? 2_500 : behaviour === 'overrunning' ? 300 : this.#random.below(40),
      signal,
    );
    if (behaviour === 'postponing' && job.waived === 0) {
      job.waived++;
      this.#mark('postponed');
      postpone(this.#pick([0, 2_000]));
    }
    if (behaviour === 'bad' || (behaviour === 'flaky' && attempt === 1)) throw new Error(behaviour);
    return serial;
  }
}

async function endingsOf({ client }: Program): Promise<Ending[]> {
  const endings: Ending[] = [];
  for (const topic of [`${NAME}.results`, `${NAME}.dlq`])
    for await (const record of client.find({ topic, since: 0 })) {
      if (record.header(JOB.outcome) === undefined) continue;
      const { state, run } = JSON.parse(record.header(JOB.outcome) as string);
      endings.push({ serial: (record.json() as Plan).serial, state, run, error: record.header('dlq.error') ?? '' });
    }
  return endings;
}
