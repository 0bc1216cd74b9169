/** Bugs for the mutation test, each a single text replacement. A simulation seed or the named test must catch each. */
import type { Mode } from '../cluster/workload.ts';

export interface PlantedBug {
  readonly name: string;
  readonly file: string;
  /** Must occur exactly once in the file. */
  readonly old: string;
  readonly planted: string;
  readonly why: string;
  /** The test that catches the bug, if the simulation cannot. */
  readonly test?: string;
  /** The cluster simulation catches the bug, not the single-node one. */
  readonly cluster?: true;
  /** The cluster simulation catches the bug with this workload. */
  readonly workload?: string;
  /** The mode of all seeds of that workload. Default: cluster. */
  readonly mode?: Mode;
  /** The first seed of a search. Default: 1. */
  readonly seed?: number;
}

export const bugs: readonly PlantedBug[] = [
  {
    name: 'ack before fsync',
    file: 'actors/journal/file.ts',
    old: 'const file = durable ? this.#handles.durable : this.#handles.plain;',
    planted: 'const file = durable ? this.#handles.plain : this.#handles.plain;',
    why: 'acknowledged records would not survive a power cut',
  },
  {
    name: 'checksum not verified',
    file: 'src/core/log/format/entry.ts',
    old: "return hasValidCrc(bytes, at, crc32c) ? null : 'checksum';",
    planted: 'return crc32c.length < 0 ? null : null;',
    why: 'corrupt records are served',
  },
  {
    name: 'producer state not rebuilt',
    file: 'actors/partition/recovery/producers-rebuild.ts',
    old: '    if (this.#rollBackFor(entry)) this.producers.append(batch);\n    this.#fedTo',
    planted: '    this.#fedTo',
    why: 'a retry after a crash is stored a second time',
  },
  {
    name: 'group offsets go back',
    file: 'src/core/group/offsets/offsets.ts',
    old: '      offset > before.offset ||',
    planted: '      offset !== before.offset ||',
    why: 'a delayed commit rewinds the group',
  },
  {
    name: 'truncation below the durable offset',
    file: 'src/core/log/journal/scan.ts',
    old: 'if (group.number > durable && (!group.clean || hole))',
    planted: 'if (group.number >= durable)',
    why: 'recovery discards the last durable write group',
  },
  {
    name: 'entry not bound to its partition',
    file: 'actors/journal/recovery.ts',
    old: '      const { partition } = batch.entry;',
    planted: '      const [partition = batch.entry.partition] = wanted.keys();',
    why: 'a partition recovers the batches of other partitions',
  },
  {
    name: 'buffer freed during a socket write',
    file: 'actors/connection/response-writer.ts',
    old: '    this.#writing = this.#queue.splice(0, count);\n',
    planted:
      '    this.#writing = this.#queue.splice(0, count).map(({ view, holds }) => ({ view, holds: holds.filter((hold) => hold.release()) }));\n',
    why: 'the next user of the buffer overwrites a response in flight',
  },
  {
    name: 'fetch beyond the high watermark',
    file: 'src/core/log/partition/reading.ts',
    old: 'upTo: Offset): Located {\n  const limit = Math.min(upTo, ',
    planted: 'upTo: Offset): Located {\n  const limit = Math.min(log.logEndOffset, ',
    why: 'consumers see records that may be truncated',
  },
  {
    name: 'a record skipped between two fetches',
    file: 'src/requests/fetching.ts',
    old: '    entry.next = next;\n    if',
    planted: '    entry.next = (next < end ? next + 1 : next) as Offset;\n    if',
    why: 'consumers miss acknowledged records',
  },
  {
    name: 'records repeated by the next fetch',
    file: 'src/requests/fetching.ts',
    old: '    entry.next = next;\n    if',
    planted: '    if (next % 7 !== 0) entry.next = next;\n    if',
    why: 'consumers receive duplicates',
  },
  {
    name: 'doorbell lost',
    file: 'runtime/transport/link.ts',
    old: '    this.#ends.ring();\n',
    planted: '',
    why: 'an idle shard is not woken, so messages wait for its next timer',
    test: 'test/unit/runtime/kernel/shard.test.ts',
  },
  {
    name: 'retention deletes the active segment',
    file: 'src/core/log/partition/retention.ts',
    old: 'if (segment === log.active || segment.end > log.highWatermark) return false;',
    planted: 'if (segment === log.active) return true;',
    why: 'recent records are deleted',
    test: 'test/unit/log/partition/retention.test.ts',
  },
  {
    name: 'retention deletes one segment too many',
    file: 'src/core/log/partition/retention.ts',
    old: 'bytes - segment.bytes >= retentionBytes;',
    planted: 'bytes >= retentionBytes;',
    why: 'less than retentionBytes remains',
  },
  {
    name: 'write epoch reused',
    file: 'src/core/log/journal/journal.ts',
    old: 'const writeEpoch = Math.max(this.#last.get(partition) ?? 0, this.#fenced.get(partition) ?? 0);',
    planted: 'const writeEpoch = this.#last.get(partition) ?? 0;',
    why: 'writes of the restarted partition are dropped without a response',
  },
  {
    name: 'journal waits for abandoned offsets',
    file: 'src/core/log/journal/journal.ts',
    old: '    this.files.failed();\n',
    planted: '',
    why: 'journal and partitions wait for each other after failed fsyncs',
    test: 'test/unit/log/journal/journal.test.ts',
  },
  {
    name: 'large batches acked before their fsync',
    file: 'actors/partition/write/writer.ts',
    old: "work.durable ? 'durable log' :",
    planted: "work.durable ? 'log' :",
    why: 'a power cut loses a batch that bypassed the journal, while its journal entry survives',
  },
  {
    name: 'deduplication window dropped',
    file: 'src/core/log/producers/producers.ts',
    old: '    this.#forgetBatches(batches);\n',
    planted: '    batches.splice(0, batches.length - 1);\n',
    why: 'only a retry of the latest batch is deduplicated',
  },
  {
    name: 'two owners of a partition in one epoch',
    file: 'src/core/group/consumer/reconcile.ts',
    old: 'return owner === undefined || owner.member === member.id;',
    planted: "return owner === undefined || member.id !== '';",
    why: 'a partition is reassigned before its owner revokes it',
  },
  {
    name: 'classic assignments lost on upgrade',
    file: 'src/core/group/classic/conversion.ts',
    old: 'ownedPartitions(classicGroup, classicMembers, topics);',
    planted: 'ownedPartitions(classicGroup, [], topics);',
    why: 'the broker reassigns partitions that classic members still own',
  },
  {
    name: 'static member returns without its assignment',
    file: 'src/core/group/classic/requests.ts',
    old: 'now + params.sessionMs), assignment, places };',
    planted: 'now + params.sessionMs), ...(places === null ? { assignment } : {}) };',
    why: 'the partitions of a returning static member are not consumed',
  },
  {
    name: 'no rebalance after a static member revokes',
    file: 'src/core/group/classic/requests.ts',
    old: ' || givesUp) {',
    planted: ' || (givesUp && places === null)) {',
    why: 'partitions that a static member was revoking before its restart stay unassigned',
  },
  {
    name: 'last stable offset too far',
    file: 'src/core/log/producers/transactions.ts',
    old: 'return Math.min(first, committed) as Offset;',
    planted: 'return Math.max(first, committed) as Offset;',
    why: 'read_committed consumers see records that may be aborted',
  },
  {
    name: 'offsets committed outside their transaction',
    file: 'src/core/group/offsets/pending-commits.ts',
    old: "type: 'settled', producer, commit });",
    planted: "type: 'settled', producer, commit: commit || !commit });",
    why: 'a group has the offsets of a transaction that was aborted',
  },
  {
    name: 'fencing skipped',
    file: 'src/core/transaction/decide.ts',
    old: '  if (txn.epoch !== request.epoch) return fenced(txn.id, request.epoch);\n',
    planted: '',
    why: 'a fenced producer writes into the transaction of its successor',
  },
  {
    name: 'marker before its records',
    file: 'actors/partition/write/appends.ts',
    old: "else if (verdict.kind === 'begin' && !granted) this.#verify",
    planted: "else if (verdict.kind === 'begin' && !granted && message.transaction?.joins !== false) this.#verify",
    why: 'a delayed batch lands after its marker and starts a hanging transaction',
  },
  {
    name: 'stale EndTxn accepted',
    file: 'src/model/groups/stale-connection-guard.ts',
    old: '      return true;\n',
    planted: '      return false;\n',
    why: 'a delayed duplicate EndTxn commits half of the next transaction',
  },
  {
    name: 'verification outlives the marker',
    file: 'actors/partition/write/appends.ts',
    old: '    this.#verifications?.ended(producer);\n',
    planted: '',
    why: 'a delayed batch lands after its marker and starts a hanging transaction',
    test: 'test/simulation/actors/partition/transactions.test.ts',
  },
  {
    name: 'marker before its decision',
    file: 'actors/transactions/transactions.ts',
    old: 'this.#log.whenCommitted((refused) => refused === null && this.#sendEnding(one));',
    planted: 'this.#sendEnding(one);',
    why: 'a restart may abort a transaction whose commit markers were already written',
    test: 'test/unit/actors/transactions.test.ts',
  },
  {
    name: 'aborted records replace committed ones',
    file: 'src/core/log/compaction/cleaner.ts',
    old: 'isData(batch) && !isAborted(batch, piece.aborted) ? OpenBatch',
    planted: 'isData(batch) ? OpenBatch',
    why: 'compaction drops the last committed value of a key in favour of an aborted one',
    test: 'test/unit/log/compaction/cleaner.test.ts',
  },
  {
    name: 'compacted segment not fsynced',
    file: 'actors/partition/maintenance/segment-output.ts',
    old: 'else disk.sync(this.#opened(), (failure) => resume(() => this.#close(failure, named)));',
    planted: 'else this.#close(null, named);',
    why: 'a power cut loses the only copy of the compacted records',
  },
  {
    name: 'tombstone removed too early',
    file: 'src/core/log/compaction/cleaner.ts',
    old: 'hasExpired(batch, expiryTime);',
    planted: 'hasExpired(batch, expiryTime + 3_600_000);',
    why: 'a consumer within the tombstone retention time misses a deletion',
    test: 'test/simulation/actors/partition/maintenance/compaction.test.ts',
  },
  {
    name: 'tombstone removed before the value it deletes',
    file: 'actors/partition/maintenance/compaction.ts',
    old: 'tombstonesMayGo: !hasDamageBefore(log, end),',
    planted: 'tombstonesMayGo: !hasDamageBefore(log, end) || end >= 0,',
    why: 'a deleted value in a corrupt segment becomes the latest again',
    test: 'test/simulation/actors/partition/maintenance/compaction.test.ts',
  },
  {
    name: 'write groups complete out of order',
    file: 'src/core/log/journal/groups-in-flight.ts',
    old: '    if (first?.outcome !== null) return undefined;\n',
    planted:
      '    if (first === undefined || this.#groups.every(({ outcome }) => outcome !== null)) return undefined;\n',
    why: 'a power cut leaves a hole before acknowledged data, which recovery truncates',
  },
  {
    name: 'durable write assumed to cover earlier writes',
    file: 'src/core/log/journal/journal.ts',
    old: 'const isAllDurable = this.#durableNumber === this.#number - 1;',
    planted: 'const isAllDurable = true;',
    why: 'a direct write shares a page with cached ones, which a power cut then loses',
    test: 'test/unit/log/journal/page-cache.test.ts',
  },
  {
    name: 'deleted segment reported as corrupt',
    file: 'actors/partition/read/read-handler.ts',
    old: 'else if (this.#isGone(segment)) this.read(message, from);',
    planted: 'else if (this.#isGone(segment) && offset < 0) this.read(message, from);',
    why: 'a read that races with retention reports corruption',
    test: 'test/simulation/actors/partition/removed-during-read.test.ts',
  },
  {
    name: 'transactions never time out',
    file: 'src/core/transaction/decide.ts',
    old: 'txn.startedAt - now) >= txn.timeoutMs',
    planted: 'txn.startedAt - now) >= 1_000 * txn.timeoutMs',
    why: 'read_committed consumers wait for a dead producer',
    test: 'test/unit/transaction/scripts.test.ts',
  },
  {
    name: 'OffsetFetch ignores a failed metadata lookup',
    file: 'src/protocols/kafka/serve/offset-fetch.ts',
    old: '    if (cause !== null) return refused(groupId, cause);\n',
    planted: '',
    why: 'a consumer resets its offsets while the metadata cache restarts',
    test: 'test/unit/protocols/kafka/offset-fetch.test.ts',
  },
  {
    name: 'state points into a reused buffer',
    file: 'actors/state/record.ts',
    old: 'this.#codec.decode(new Uint8Array(bytes))',
    planted: 'this.#codec.decode(bytes)',
    why: 'after a restart, classic members receive overwritten assignments',
    test: 'test/unit/actors/state/record.test.ts',
  },
  {
    name: 'due time rounded down',
    file: 'src/core/delivery/schedule/due-index.ts',
    old: 'if (entry.deliverAt > now) return;',
    planted: 'if (entry.deliverAt - (entry.deliverAt % 100) > now) return;',
    why: 'delayed messages arrive early',
    test: 'test/simulation/scheduler.test.ts',
  },
];
