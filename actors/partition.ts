/**
 * A partition: owns its segment files, gives out offsets, serves reads. Kind `partition`, key = partition id, on demand.
 * What others may ask of it stands in partition/contract.ts.
 * Lives on: shard `id % shards`. View: one partition.
 */
import type { Actor, Address, Context, Down, Drain } from '../runtime/actor.ts';
import type { Manifest } from '../src/log/format/manifest.ts';
import { partitionFolder } from '../src/log/format/paths.ts';
import { Flushing } from '../src/log/partition/flushing.ts';
import { PartitionLog } from '../src/log/partition/partition-log.ts';
import { settleEnd } from '../src/log/partition/replay.ts';
import { Producers } from '../src/log/producers/producers.ts';
import { unreachable } from '../src/model/assert.ts';
import { type Fault, fault } from '../src/model/faults.ts';
import { FIRST_USER_PARTITION, id, type PartitionId } from '../src/model/ids.ts';
import type { TopicSettings } from '../src/model/topic.ts';
import { type Continuation, resume } from './continuation.ts';
import { type JournalAnswer, journalAddress, type StorageInit } from './journal/contract.ts';
import { metadataCacheAddress } from './metadata-cache/contract.ts';
import {
  INTERNAL_SETTINGS,
  isSilent,
  type Known,
  type PartitionAnswer,
  type PartitionConfiguration,
  type PartitionRequest,
} from './partition/contract.ts';
import { HeldRequests } from './partition/held-requests.ts';
import { logTools } from './partition/log-tools.ts';
import { PartitionMaintenance } from './partition/maintenance/maintenance.ts';
import { readPrefix } from './partition/prefix.ts';
import { ReadHandler } from './partition/read/read-handler.ts';
import { PartitionRecovery } from './partition/recovery/recovery.ts';
import { PartitionAppends } from './partition/write/appends.ts';
import { JournalClaim } from './partition/write/journal-claim.ts';
import { PartitionWriter } from './partition/write/writer.ts';
import type { TransactionsAnswer } from './transactions/contract.ts';

type Inbox =
  | PartitionRequest
  | PartitionConfiguration
  | JournalAnswer
  | TransactionsAnswer
  | Down
  | Drain
  | Continuation;

/**
 * `starting`: requests wait. `listing`: they wait until the sidecar names what a replay found in segments. `ready`: serves.
 * `draining`: finishes what it has. `gone`: its topic was deleted.
 */
type State = 'starting' | 'listing' | 'ready' | 'draining' | 'gone';

/** Requests that wait for the start; whoever comes later hears UNAVAILABLE. */
const EARLY_MAX = 10_000;
/** The directory is asked again who this is, ms. */
const ASK_MS = 2_000;

class PartitionActor implements Actor<Inbox> {
  readonly #context: Context<Inbox>;
  readonly #partition: PartitionId;
  readonly #init: StorageInit;
  #state: State = 'starting';
  /** As the directory said; the node's own logs have no such place. */
  #known: Known | null = null;
  #log: PartitionLog | null = null;
  #recovery: PartitionRecovery | null = null;
  #parts: Parts | null = null;
  readonly #early: HeldRequests;
  readonly #claim: JournalClaim;
  #drainAsked = false;

  constructor(context: Context<Inbox>, partition: PartitionId, init: StorageInit) {
    this.#context = context;
    this.#partition = partition;
    this.#init = init;
    this.#early = new HeldRequests(init.starving);
    this.#claim = new JournalClaim(context, partition);
    if (partition < FIRST_USER_PARTITION) this.#configure(INTERNAL_SETTINGS);
    else this.#whoAmI();
  }

  receive(message: Inbox, from: Address): void {
    switch (message.type) {
      case 'resume':
        message.run();
        break;
      case 'configure':
        this.#known ??= { topic: message.topic, index: message.partition };
        this.#configure(message.settings);
        break;
      case 'gone':
        this.#gone();
        break;
      case 'tail':
        if (this.#recovery === null) message.lease.release();
        else this.#recovery.tail(message);
        break;
      case 'recovered':
        this.#recovery?.recovered(message);
        break;
      case 'stored':
        this.#parts?.appends.stored(message);
        break;
      case 'storeFailed':
        this.#parts?.appends.storeFailed(message);
        if (this.#log !== null) this.#claim.limit(this.#log);
        break;
      case 'transacted':
        this.#parts?.appends.verified(message);
        break;
      case 'flush':
        this.#claim.wanted = message.upTo;
        if (this.#log !== null) this.#log.cacheBytesMax = message.keepBytes;
        if (this.#state === 'gone') this.#claim.release(Number.POSITIVE_INFINITY);
        break;
      case 'down':
        this.#down(message.address);
        break;
      case 'drain':
        this.#drainAsked = true;
        break;
      default:
        this.#request(message, from);
    }
  }

  afterTurn(): void {
    this.#advance();
  }

  stopped(): void {
    if (this.#log?.inMemory === true && this.#state !== 'gone')
      this.#init.memoryEnds.set(this.#partition, this.#log.logEndOffset);
    this.#early.take();
    this.#parts?.appends.ended();
    this.#parts?.upkeep.ended();
    this.#parts?.answers.reader.ended();
    this.#parts?.flushing.ended();
  }

  inspect(): unknown {
    const log = this.#log;
    if (log === null) return { state: this.#state };
    const { logStartOffset: begin, logEndOffset: end, durable, highWatermark: committed, segments, chunks } = log;
    return { state: this.#state, begin, end, durable, committed, segments: segments.length, chunks: chunks.length };
  }

  // ---- who am I

  #whoAmI(): void {
    const { node, shard } = this.#context;
    const directory = metadataCacheAddress(node, shard);
    this.#context.watch(directory);
    // A mailbox that is full, or a directory that starts anew, is asked again.
    this.#context.send(directory, { type: 'whoAmI', partition: this.#partition });
    this.#context.after(
      ASK_MS,
      resume(() => {
        if (this.#log === null && this.#state === 'starting') this.#whoAmI();
      }),
    );
  }

  #down(address: Address): void {
    if (address.name.startsWith('metadata-cache/')) {
      if (this.#state !== 'gone') this.#whoAmI();
    } else if (address.name.startsWith('journal/')) throw new Error('the journal that has this partition went down');
    else this.#parts?.answers.down(address);
  }

  #configure(settings: TopicSettings): void {
    if (this.#state === 'gone') return;
    if (this.#log !== null) {
      // The engine is chosen once: what is on disk does not move to memory, nor the other way.
      this.#log.settings = { ...settings, engine: this.#log.settings.engine };
      return;
    }
    this.#log = new PartitionLog(this.#partition, settings, logTools(this.#context, settings.engine, this.#init));
    if (this.#log.inMemory) {
      this.#log.epoch = this.#init.memoryEpoch;
      this.#log.logStartOffset = this.#init.memoryEnds.get(this.#partition) ?? this.#log.logStartOffset;
      settleEnd(this.#log, this.#context.now());
      this.#ready(this.#log, null, new Producers());
      return;
    }
    this.#context.watch(journalAddress(this.#context.node, this.#context.shard));
    const recovery = new PartitionRecovery(this.#context, this.#log, (manifest) => {
      if (this.#log === null || this.#state !== 'starting') return;
      this.#ready(this.#log, manifest, recovery.producers.producers);
      if (recovery.rebuilt || recovery.producers.rebuilt) this.#parts?.flushing.manifestDue();
      if (recovery.producers.rebuilt) this.#parts?.writer.snapshot(() => {});
    });
    this.#recovery = recovery;
    recovery.begin();
  }

  #ready(log: PartitionLog, manifest: Manifest | null, producers: Producers): void {
    this.#recovery = null;
    this.#state = 'listing';
    this.#claim.limit(log);
    const flushing = new Flushing(log, manifest, this.#init.unlisted);
    flushing.want(log.toList);
    const appends = new PartitionAppends(this.#context, log, this.#known, producers, this.#init.starving, {
      prefixNeeded: () => readPrefix(this.#context, log, answers.reader, () => appends.goOn()),
    });
    const writer = new PartitionWriter(this.#context, log, flushing, () => producers, this.#init.pace, {
      progressed: () => this.#advance(),
      failed: (error) => appends.abandon(error),
    });
    const answers = new ReadHandler(this.#context, log, producers.transactions, this.#init);
    const upkeep = new PartitionMaintenance(this.#context, {
      log,
      flushing,
      writer,
      answers,
      producers,
      init: this.#init,
    });
    this.#parts = { log, producers, flushing, appends, writer, answers, upkeep };
    this.#advance();
  }

  #listed(parts: Parts): void {
    if (!parts.flushing.reached(parts.log.toList)) return;
    parts.log.dropBare();
    this.#state = 'ready';
    for (const { message, from } of this.#early.take()) this.#serve(parts, message, from);
    parts.upkeep.begin();
  }

  /** The topic was deleted: the folder goes, and the journal may forget what it has. */
  #gone(): void {
    if (this.#state === 'gone') return;
    this.#state = 'gone';
    this.#init.memoryEnds.delete(this.#partition);
    for (const { message, from } of this.#early.take()) this.#refuse(message, from, unknown(this.#partition));
    this.#parts?.appends.refuseAll(unknown(this.#partition));
    this.#parts?.upkeep.refuseAll(unknown(this.#partition));
    this.#parts?.upkeep.compaction.stop();
    this.#claim.release(Number.POSITIVE_INFINITY);
    this.#removeFolder();
  }

  /** Once nothing is written any more. What is left after a failure is found again by the janitor. */
  #removeFolder(): void {
    const { writer, upkeep } = this.#parts ?? {};
    if (writer?.idle === false || upkeep?.compaction.idle === false || this.#recovery !== null) {
      this.#context.after(
        50,
        resume(() => this.#removeFolder()),
      );
      this.#recovery = null;
      return;
    }
    this.#context.disk.remove(partitionFolder(this.#partition), () => resume(() => this.#context.stop()));
  }

  // ---- requests

  #request(message: PartitionRequest, from: Address): void {
    this.#parts?.upkeep.used();
    if (this.#state === 'gone') this.#refuse(message, from, unknown(this.#partition));
    else if (this.#parts !== null && this.#state !== 'listing') this.#serve(this.#parts, message, from);
    else if (this.#early.length >= EARLY_MAX)
      this.#refuse(message, from, fault('UNAVAILABLE', 'the partition is starting'));
    else if (this.#mayWait(message)) this.#early.add({ message, from });
    else this.#refuse(message, from, fault('OVERLOADED', 'too many batches wait for partitions that are starting'));
  }

  /** A start needs memory, the journal's above all: those who wait for it must not hold all there is. */
  #mayWait(message: PartitionRequest): boolean {
    return message.type !== 'append' || message.lease === undefined || !this.#init.starving.isFull;
  }

  #serve({ producers, appends, answers, upkeep }: Parts, message: PartitionRequest, from: Address): void {
    switch (message.type) {
      case 'append':
        if (this.#state === 'draining') this.#refuse(message, from, fault('SHUTTING_DOWN', 'the node is stopping'));
        else appends.append(message, from);
        break;
      case 'mark':
        if (this.#state === 'draining') this.#refuse(message, from, fault('SHUTTING_DOWN', 'the node is stopping'));
        else appends.mark(message, from);
        break;
      case 'producers': {
        const { request } = message;
        this.#context.reply(from, { type: 'producers', request, producers: producers.report() } as PartitionAnswer);
        break;
      }
      case 'read':
        answers.read(message, from);
        break;
      case 'taken':
        answers.reader.taken();
        break;
      case 'watch':
        answers.watch(message, from);
        break;
      case 'unwatch':
        answers.unwatch(message.request, from);
        break;
      case 'find':
        answers.find(message, from);
        break;
      case 'measure':
        answers.measure(message, from);
        break;
      case 'describe':
        answers.describe(message.request, from);
        break;
      case 'scrub':
        upkeep.scrub(message.request, from);
        break;
      case 'trim':
        upkeep.trim(message, from);
        break;
      default:
        unreachable(message);
    }
  }

  #refuse(message: PartitionRequest, from: Address, reason: Fault): void {
    if (message.type === 'append') message.lease?.release();
    if (message.type === 'unwatch' || message.type === 'taken') return;
    if (message.type === 'append' && isSilent(message)) return;
    this.#context.reply(from, { type: 'refused', request: message.request, fault: reason } as PartitionAnswer);
  }

  // ---- what goes on by itself

  /** After what came in a turn: tells who waits, writes what is to be written, reports to the journal. */
  #advance(): void {
    const parts = this.#parts;
    if (parts === null || this.#state === 'gone') {
      if (this.#drainAsked && this.#state === 'starting') this.#context.stop();
      return;
    }
    parts.flushing.want(this.#claim.wanted);
    if (this.#state === 'listing') this.#listed(parts);
    parts.appends.committed();
    parts.answers.committed();
    parts.upkeep.look();
    parts.writer.pump();
    parts.upkeep.tellTrimmed();
    this.#claim.settle(parts.log, parts.flushing, parts.writer, () => this.#advance());
    if (this.#drainAsked && this.#state !== 'listing') this.#drain(parts);
  }

  /** Clean stop: everything to the segments, then the manifest says so. */
  #drain(parts: Parts): void {
    this.#state = 'draining';
    const { log, flushing, appends, writer, upkeep } = parts;
    writer.hurry();
    appends.refuseHeld(fault('SHUTTING_DOWN', 'the node is stopping'));
    if (log.inMemory) {
      this.#context.stop();
      return;
    }
    upkeep.compaction.stop();
    if (!appends.idle || !writer.idle || !upkeep.compaction.idle || this.#claim.busy) return;
    if (!flushing.reached(log.logEndOffset)) {
      flushing.want(log.logEndOffset);
      writer.pump();
    } else if (log.segments.length > 0 && !flushing.clean) {
      flushing.wantClean();
      writer.pump();
    } else this.#claim.leave(writer, log.logEndOffset, () => this.#context.stop());
  }
}

interface Parts {
  readonly log: PartitionLog;
  readonly producers: Producers;
  readonly flushing: Flushing;
  readonly appends: PartitionAppends;
  readonly writer: PartitionWriter;
  readonly answers: ReadHandler;
  readonly upkeep: PartitionMaintenance;
}

const unknown = (partition: PartitionId): Fault =>
  fault('UNKNOWN_PARTITION', `partition ${partition} is gone with its topic`);

export function makePartition(context: Context<Inbox>, key: string, init: unknown): Actor<Inbox> {
  return new PartitionActor(context, id(Number(key)), init as StorageInit);
}
