/**
 * Repairs corrupt ranges from other replicas. The damaged segment is rewritten as a new generation, as in compaction,
 * from its own intact batches and the peers' copies of the rest. Replicas with different damage can repair each other.
 */
import type { ArenaRef, Context, Timer } from '../../../runtime/actor.ts';
import { pack } from '../../../src/core/log/compaction/cleaner.ts';
import { hasDamage, replaceGroup } from '../../../src/core/log/compaction/plan.ts';
import { damageAt } from '../../../src/core/log/partition/reading.ts';
import { isSealed, type Segment } from '../../../src/core/log/partition/segment.ts';
import type { Range } from '../../../src/core/replication/protocol.ts';
import { batchesOfRange } from '../../../src/core/replication/range.ts';
import type { NodeId, Offset } from '../../../src/model/ids.ts';
import { KIB } from '../../../src/model/limits.ts';
import { endOfEpoch, epochAt } from '../../../src/model/topics/epoch-history.ts';
import { readBaseOffset } from '../../../src/records/batch.ts';
import { type Continuation, resume } from '../../messaging/continuation.ts';
import { SegmentOutput } from '../maintenance/segment-output.ts';
import type { Parts } from '../parts.ts';
import type { RepairMessage } from './contract.ts';
import type { PartitionNetwork } from './network.ts';
import type { PartitionStore } from './store.ts';

const OUTPUT_BYTES = 256 * KIB;
const RESPONSE_MS_MAX = 5_000;
/** Bounds of the backoff after a failed attempt. */
const RETRY_MS_MIN = 1_000;
const RETRY_MS_MAX = 300_000;

interface Run {
  readonly segment: Segment;
  readonly peers: readonly NodeId[];
  readonly output: SegmentOutput;
  readonly buffer: ArenaRef;
  /** The output covers the offsets below this one. */
  next: Offset;
  entries: number;
  maxTimestamp: number;
  /** The peers that have answered that they lack the range in question. */
  lacking: number;
}

export class PartitionRepair {
  /** Every other replica has answered that it has no intact copy of some damaged range. */
  isHopeless = false;
  readonly #context: Context<Continuation>;
  readonly #parts: Parts;
  readonly #store: PartitionStore;
  readonly #network: PartitionNetwork;
  #run: Run | null = null;
  #request: { readonly wanted: Range; readonly peers: readonly NodeId[]; readonly timeout: Timer } | null = null;
  #isBackingOff = false;
  #retryMs = RETRY_MS_MIN;
  /** Segments take turns, so that one without an intact copy does not block the others. */
  #attempts = 0;
  #isStopped = false;

  constructor(context: Context<Continuation>, parts: Parts, store: PartitionStore, network: PartitionNetwork) {
    this.#context = context;
    this.#parts = parts;
    this.#store = store;
    this.#network = network;
  }

  get idle(): boolean {
    return this.#run === null;
  }

  stop(): void {
    this.#isStopped = true;
    if (this.#request !== null) this.#answered(null);
  }

  /** Starts to repair a damaged segment, if there is one. */
  advance(replicas: readonly NodeId[]): void {
    const { log, flushing, maintenance } = this.#parts;
    if (this.#run !== null || this.#isBackingOff || this.#isStopped || !maintenance.compaction.idle) return;
    const peers = replicas.filter((node) => node !== this.#context.node);
    const damaged = log.segments.filter((segment) => segment.end > log.logStartOffset && hasDamage(log, segment));
    const segment = damaged[this.#attempts % damaged.length];
    if (segment === undefined || peers.length === 0) return;
    if (segment === log.active) log.roll(log.logEndOffset, this.#context.now());
    if (!isSealed(segment) || !flushing.settled) return;
    const buffer = peers.some(this.#network.isReachable) ? this.#context.allocate(OUTPUT_BYTES) : null;
    if (buffer === null) {
      this.#backOff(RETRY_MS_MIN);
      return;
    }
    const { base, generation } = segment;
    const output = new SegmentOutput(
      this.#context,
      { partition: log.partition, base, generation: generation + 1 },
      buffer,
    );
    const run = { segment, peers, output, buffer, next: base, entries: 0, maxTimestamp: -1, lacking: 0 };
    this.#run = run;
    output.begin((error) => (error === null ? this.#copyNext(run) : this.#abort(run, error.message)));
  }

  receive(from: NodeId, message: RepairMessage): void {
    if (message.type === 'repair') this.#serve(from, message);
    else if (this.#request?.peers[0] === from && this.#request.wanted.start === message.start) this.#answered(message);
  }

  #serve(to: NodeId, { start, end, batchEpoch }: Range): void {
    const { epochs, logEndOffset } = this.#parts.log;
    // Batches with the same offset and epoch are the same, whether or not this replica knows that they are committed.
    const limit = epochAt(epochs, start) === batchEpoch ? endOfEpoch(epochs, batchEpoch, logEndOffset) : start;
    this.#store.read(start, limit, (batches) => {
      const next = Math.min(batches?.next ?? start, end, limit) as Offset;
      this.#network.respond(to, { type: 'repairData', start, end: next, batchEpoch, ...batches?.payload });
    });
  }

  #copyNext(run: Run): void {
    const { log } = this.#parts;
    const { segment } = run;
    const start = Math.max(run.next, log.logStartOffset) as Offset;
    const batchEpoch = epochAt(log.epochs, start);
    const limit = Math.min(segment.end, endOfEpoch(log.epochs, batchEpoch, segment.end)) as Offset;
    if (run.next >= segment.end)
      run.output.finish((error) => (error === null ? this.#install(run) : this.#abort(run, error.message)));
    else if (this.#isStopped || start >= segment.end) this.#abort(run, 'the segment is no longer needed');
    else
      this.#store.read(start, limit, (batches) => {
        const end = Math.min(limit, batches?.next ?? damageAt(log, start)?.[1] ?? limit) as Offset;
        if (batches === null) this.#ask(run, { start, end, batchEpoch }, run.peers.filter(this.#network.isReachable));
        else this.#add(run, { start, end, batchEpoch, ...batches.payload });
      });
  }

  #ask(run: Run, wanted: Range, peers: readonly NodeId[]): void {
    if (peers[0] === undefined || this.#isStopped) {
      this.isHopeless ||= run.lacking === run.peers.length;
      this.#abort(run, `no reachable replica has an intact copy of offset ${wanted.start}`);
      return;
    }
    const expire = resume(() => {
      if (this.#request?.peers === peers) this.#answered(null);
    });
    this.#request = { wanted, peers, timeout: this.#context.after(RESPONSE_MS_MAX, expire) };
    this.#network.send(peers[0], { type: 'repair', ...wanted });
  }

  #answered(range: Range | null): void {
    if (this.#run === null || this.#request === null) return;
    const { wanted, peers, timeout } = this.#request;
    this.#request = null;
    timeout.cancel();
    if (range !== null && range.bytes === undefined) this.#run.lacking++;
    if (range?.bytes === undefined) this.#ask(this.#run, wanted, peers.slice(1));
    else this.#add(this.#run, range);
  }

  #add(run: Run, range: Range): void {
    const { partition, tools } = this.#parts.log;
    // The first batch may begin before the log start offset.
    const from = Math.max(run.next, Math.min(range.start, readBaseOffset(range.bytes as Uint8Array))) as Offset;
    const batches = [...batchesOfRange(range, from, tools.crc32c)];
    const packed = pack(batches, { partition, segment: run.segment.base, position: run.output.bytes });
    range.arenaRef?.release();
    run.next = range.end;
    run.lacking = 0;
    run.entries += batches.length;
    run.maxTimestamp = Math.max(run.maxTimestamp, packed.maxTimestamp);
    // The timer keeps many small ranges from nesting their callbacks.
    run.output.add(packed.bytes, packed.entries, (error) =>
      this.#context.after(0, () => (error === null ? this.#copyNext(run) : this.#abort(run, error.message))),
    );
  }

  #install(run: Run): void {
    const { log, reads, flushing } = this.#parts;
    const { segment, output, entries, maxTimestamp } = run;
    const { base, end, generation, tombstonesUntil } = segment;
    if (this.#isStopped || !log.segments.includes(segment)) {
      this.#abort(run, 'the segment is no longer needed');
      return;
    }
    replaceGroup(log, [segment], {
      generation: generation + 1,
      bytes: output.bytes,
      entries,
      maxTimestamp,
      tombstonesUntil,
    });
    log.damaged = log.damaged
      .flatMap(([first, last]) => [
        [first, Math.min(last, base) as Offset] as const,
        [Math.max(first, end) as Offset, last] as const,
      ])
      .filter(([first, last]) => first < last);
    // The peer's copy may hold records that this replica had compacted away.
    log.cleanedTo = Math.min(log.cleanedTo, base) as Offset;
    reads.reader.removed([segment]);
    flushing.remove([segment]);
    this.#context.count('replication_repairs', 1);
    this.#context.log.info({ partition: log.partition, segment: base }, 'repaired a segment from another replica');
    run.buffer.release();
    this.#run = null;
    this.isHopeless &&= log.damaged.length > 0;
    this.#retryMs = RETRY_MS_MIN;
  }

  #abort(run: Run, error: string): void {
    this.#context.log.warn(
      { partition: this.#parts.log.partition, segment: run.segment.base, error },
      'repair postponed',
    );
    run.output.discard(() => {
      run.buffer.release();
      this.#run = null;
      this.#attempts++;
      this.#backOff(this.#retryMs);
      // Reads wait for the repair, so it backs off far only when it cannot succeed.
      this.#retryMs = Math.min(2 * this.#retryMs, this.isHopeless ? RETRY_MS_MAX : RESPONSE_MS_MAX);
    });
  }

  #backOff(ms: number): void {
    this.#isBackingOff = true;
    this.#context.after(ms, () => {
      this.#isBackingOff = false;
    });
  }
}
