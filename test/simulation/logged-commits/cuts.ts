/** Takes the cuts of a backup, and finds the offsets that a restore would give a group. */
import { StateRecords } from '../../../src/backup/state-logs.ts';
import { Groups } from '../../../src/core/group/groups.ts';
import { coordinatorOf } from '../../../src/core/group/hash.ts';
import { partitionKey } from '../../../src/core/group/partition-sets.ts';
import type { GroupRecord } from '../../../src/core/group/record.ts';
import { transactionsOf } from '../../../src/core/transaction/hash.ts';
import type { TransactionRecord } from '../../../src/core/transaction/record.ts';
import { Transactions } from '../../../src/core/transaction/transactions.ts';
import { id, type Offset } from '../../../src/model/ids.ts';
import { MIB } from '../../../src/model/limits.ts';
import { batchesIn, readBaseOffset, readNextOffset } from '../../../src/records/batch.ts';
import type { Cut } from '../../../src/requests/calls/backups.ts';
import type { SimulatedClient } from '../../../src/testing/simulation/client.ts';
import type { Task } from '../../../src/testing/simulation/cluster.ts';
import type { Run } from '../cluster/run.ts';
import type { Source } from './plugin.ts';

const BACKUP = 'nightly';

export class Cuts {
  readonly #run: Run;
  readonly #client: SimulatedClient;

  constructor(run: Run) {
    this.#run = run;
    this.#client = run.cluster.client('backup');
  }

  *begin(): Task {
    yield* this.#run.cluster.call(this.#client, { call: 'backup', action: 'begin', id: BACKUP });
  }

  *take(): Task<Cut> {
    const { bytes } = yield* this.#run.cluster.call(this.#client, { call: 'backup', action: 'cut', id: BACKUP });
    return JSON.parse(Buffer.from(bytes).toString());
  }

  *batchesOf(cut: Cut, log: number): Task<Uint8Array[]> {
    const found = cut.logs.find((one) => one.log === log);
    const batches: Uint8Array[] = [];
    for (let offset = id<Offset>(found?.begin ?? 0); found !== undefined && offset < found.end; ) {
      const read = { call: 'readLog', id: BACKUP, topic: found.topic, log: found.log, offset, bytesMax: MIB } as const;
      for (const batch of batchesIn((yield* this.#run.cluster.call(this.#client, read)).bytes)) {
        if (readBaseOffset(batch) < found.end) batches.push(batch);
        offset = readNextOffset(batch);
      }
    }
    return batches;
  }

  /** The offset once the restored coordinator has finished the task's commit. */
  *offsetIn(cut: Cut, group: string, transaction: string, { topic, index }: Source): Task<number> {
    const [transactions, groups] = [new Transactions(), new Groups()];
    for (const record of yield* this.#recordsOf(cut, transactionsOf(transaction)))
      transactions.apply(record as TransactionRecord);
    for (const record of yield* this.#recordsOf(cut, coordinatorOf(group))) groups.apply(record as GroupRecord);
    const { state, producer = -1, owed } = transactions.get(transaction) ?? {};
    if (state === 'committing') groups.apply({ group, type: 'settled', producer, commit: true });
    if (owed !== undefined) this.#run.mark('logged-commits: cut with owed offsets');
    return owed?.offsets[0]?.[2] ?? groups.get(group)?.offsets.get(partitionKey(topic.id, index))?.offset ?? 0;
  }

  *#recordsOf(cut: Cut, log: number): Task<unknown[]> {
    const state = new StateRecords({ log, begin: cut.logs.find((one) => one.log === log)?.begin ?? 0 });
    for (const batch of yield* this.batchesOf(cut, log)) state.add(batch);
    return state.finish();
  }
}
