/**
 * The backup workload. It restores logs with gaps into the empty cluster, and checks that every record keeps its offset
 * whatever fails. Then a client repeats a chain of writes to a topic and three groups, each after the one before it was
 * acknowledged, and every cut must show that chain at one moment.
 */
import { StateRecords } from '../../../src/backup/state-logs.ts';
import { coordinatorOf } from '../../../src/core/group/hash.ts';
import type { GroupRecord } from '../../../src/core/group/record.ts';
import { id, type Offset, type PartitionId, type TopicId } from '../../../src/model/ids.ts';
import { TOPIC_DEFAULTS } from '../../../src/model/topics/topic.ts';
import {
  batchesIn,
  readBaseOffset,
  readCrc,
  readMaxTimestamp,
  readNextOffset,
  readRecordCount,
  stampBatch,
} from '../../../src/records/batch.ts';
import { isControl } from '../../../src/records/control.ts';
import type { Cut, LogId } from '../../../src/requests/calls/backups.ts';
import type { Request } from '../../../src/requests/request.ts';
import type { SimulatedClient } from '../../../src/testing/simulation/client.ts';
import type { Task } from '../../../src/testing/simulation/cluster.ts';
import type { Run } from '../cluster/run.ts';
import type { ClusterWorkload } from '../cluster/workload.ts';
import { batchOf } from '../workload.ts';

const TOPIC = id<TopicId>(7);
const [CHAIN, ...COPIES] = [90, 91, 92].map((log) => id<PartitionId>(log)) as [PartitionId, ...PartitionId[]];
const GROUPS = ['first', 'second', 'third'];
/** How long the restore goes on once the faults have begun. */
const RESTORE_MS = 9_000;
const CUTS_AFTER_FAULTS = 2;
const CHAIN_MS = 200;
const NO_BYTES = new Uint8Array(0);

export const backup: ClusterWorkload = {
  name: 'backup',
  actors: /^(coordinator|connection|partition)\//,
  crashPoints: { offsets: 0.002 },
  marks: ['backup: restored batch', 'backup: gap', 'backup: cut'],
  *start(run) {
    const backups = new Backups(run);
    yield* backups.beginRestore();
    return { backups: backups.runAndCheck() };
  },
};

class Backups {
  readonly #run: Run;
  readonly #client: SimulatedClient;
  /** How many rounds of the chain were acknowledged to the end. */
  #rounds = 0;
  #isCutting = true;
  /** The chain runs only around the start of a cut, which keeps a seed cheap. */
  #busyUntil = 0;

  constructor(run: Run) {
    this.#run = run;
    this.#client = run.cluster.client('backup');
  }

  #call<R extends Request>(request: R, client = this.#client) {
    return this.#run.cluster.call(client, request);
  }

  *beginRestore(): Task {
    const needs = { featureLevel: 1, batchBytes: 0, keyIds: [] };
    yield* this.#call({ call: 'restore', action: 'begin', id: 'old', needs, bytes: NO_BYTES });
    const settings = { ...TOPIC_DEFAULTS, retentionMs: -1 };
    const topic = { id: TOPIC, name: 'restored', createdAt: 0, partitions: [CHAIN, ...COPIES], settings, version: 1 };
    yield* this.#call({
      call: 'restore',
      action: 'load',
      id: 'old',
      bytes: Buffer.from(JSON.stringify([{ type: 'topic', topic }])),
    });
  }

  *runAndCheck(): Task {
    const run = this.#run;
    const sources = COPIES.map((log) => ({ log, batches: [] as Uint8Array[] }));
    yield* run.all(sources.map(({ log, batches }) => this.#restore(log, batches)));
    yield* this.#call({ call: 'restore', action: 'finish', id: 'old', bytes: Buffer.from('[]') });
    yield* this.#call({ call: 'backup', action: 'begin', id: 'new' });
    yield* run.all([this.#writeChain(), this.#takeCuts()]);
    const cut = yield* this.#cut();
    for (const { log, batches } of sources) {
      const stored = (yield* this.#read(cut, { topic: TOPIC, log })).filter(
        (one) => readRecordCount(one) > 0 && !isControl(one),
      );
      const summary = (all: readonly Uint8Array[]) => all.map((one) => `${readBaseOffset(one)}:${readCrc(one)}`).join();
      run.check(
        summary(stored) === summary(batches),
        `log ${log} has ${summary(stored)} instead of ${summary(batches)}`,
      );
      run.mark('backup: restored batch', stored.length);
    }
  }

  /** Invents the source log as it goes, and sends each range from where the partition says that it ends. */
  *#restore(log: PartitionId, batches: Uint8Array[]): Task {
    const run = this.#run;
    const client = run.cluster.client(`restore-${log}`);
    const begin = id<Offset>(run.random.below(2) * 5_000_000_000);
    let [next, end, faultsSince] = [0, begin as number, Number.POSITIVE_INFINITY];
    for (;;) {
      if (run.phase !== 'calm') faultsSince = Math.min(faultsSince, run.now);
      const isLast = next >= end && run.now > faultsSince + RESTORE_MS;
      if (next >= end && !isLast) end = this.#extend(batches, end);
      const bytes = Buffer.concat(batches.filter((batch) => readNextOffset(batch) > next));
      const range = isLast ? { start: end, end, bytes: NO_BYTES, begin } : { start: next, end, bytes };
      ({ next } = yield* this.#call({ call: 'appendAt', topic: TOPIC, log, ...range }, client));
      if (isLast && next >= end) return;
      run.check(isLast || next <= end, `log ${log} ends at ${next}, beyond the ${end} that were sent`);
      yield* run.cluster.sleep(0, 160);
    }
  }

  #extend(batches: Uint8Array[], end: number): number {
    const run = this.#run;
    const gap = (): number => (run.random.chance(0.2) ? 1 + run.random.below(9) : 0);
    const batch = batchOf([`${end} ~10`, `${end} ~10`].slice(run.random.below(2)), run.now);
    const base = end + gap();
    stampBatch(batch, 0, id(base), id(1_000));
    batches.push(batch);
    if (base > end) run.mark('backup: gap');
    return readNextOffset(batch) + gap();
  }

  /** Round n appends the record n, and then commits the offset n to each group in turn. */
  *#writeChain(): Task {
    const run = this.#run;
    const client = run.cluster.client('chain');
    const place = { topic: TOPIC, partition: id<never>(0) };
    const write = (request: Request & { call: 'produce' | 'commit' }): Task<true> =>
      run.retry(function* () {
        const { parts } = yield* run.cluster.call(client, request);
        return parts.some((part) => 'fault' in part) ? null : true;
      });
    for (let round = 1; this.#isCutting; this.#rounds = round++) {
      while (this.#isCutting && run.now > this.#busyUntil) yield* run.cluster.sleep(10);
      const batch = batchOf([`${round} ~0`], round);
      yield* write({ call: 'produce', acks: 'all', timeoutMs: 2_500, parts: [{ ...place, batch }] });
      for (const group of GROUPS)
        yield* write({ call: 'commit', group, member: '', epoch: -1, offsets: [{ ...place, offset: id(round) }] });
    }
  }

  *#takeCuts(): Task {
    const run = this.#run;
    for (let calm = 0; calm < CUTS_AFTER_FAULTS; calm += Number(run.stopping)) {
      yield* run.cluster.sleep(300, 1_500);
      this.#busyUntil = run.now + CHAIN_MS;
      yield* run.cluster.sleep(10, 40);
      const acknowledged = this.#rounds;
      const cut = yield* this.#cut();
      const records = (yield* this.#read(cut, { topic: TOPIC, log: CHAIN })).filter((batch) => !isControl(batch));
      // A record's timestamp is its round.
      const rounds = [Math.max(0, ...records.map((batch) => readMaxTimestamp(batch)))];
      for (const group of GROUPS) rounds.push(yield* this.#committed(cut, group));
      const last = rounds.at(-1) as number;
      const isOneMoment = rounds.every((round, at) => round >= (rounds[at + 1] ?? acknowledged) && round <= last + 1);
      run.check(isOneMoment, `a cut has the rounds ${rounds.join(', ')} after ${acknowledged} were acknowledged`);
      run.mark('backup: cut');
    }
    this.#isCutting = false;
  }

  *#cut(): Task<Cut> {
    const { bytes } = yield* this.#call({ call: 'backup', action: 'cut', id: 'new' });
    return JSON.parse(Buffer.from(bytes).toString());
  }

  *#read(cut: Cut, { topic, log }: LogId): Task<Uint8Array[]> {
    const { begin = 0, end = 0 } = cut.logs.find((one) => one.log === log) ?? {};
    const batches: Uint8Array[] = [];
    for (let offset = id<Offset>(begin); offset < end; ) {
      const { bytes } = yield* this.#call({ call: 'readLog', id: 'new', topic, log, offset, bytesMax: 1_000_000 });
      for (const batch of batchesIn(bytes)) {
        if (readBaseOffset(batch) < end) batches.push(batch);
        offset = readNextOffset(batch);
      }
    }
    return batches;
  }

  *#committed(cut: Cut, group: string): Task<number> {
    const log = id<PartitionId>(coordinatorOf(group));
    const state = new StateRecords({ log, begin: 0 });
    for (const batch of yield* this.#read(cut, { topic: id(0), log })) state.add(batch);
    const commits = (state.finish() as GroupRecord[]).flatMap((record) =>
      record.type === 'offsets' && record.group === group ? record.offsets.map(([, , offset]) => offset) : [],
    );
    // A commit that was sent again may be overtaken by the next one.
    return Math.max(0, ...commits);
  }
}
