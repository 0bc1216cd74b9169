/**
 * Checks the history of sent, acknowledged and read records against each topic's guarantees, allowing for the losses
 * that injected faults permit. The first violation ends the run.
 */
import type { PartitionId, PartitionIndex, TopicId } from '../../src/model/ids.ts';
import type { Topic } from '../../src/model/topics/topic.ts';
import type { TopicIdPartition } from '../../src/requests/topic-id-partition.ts';

/** Time by which a slow disk may delay the flush of an `interval` topic. */
const FLUSH_SLACK_MS = 8_000;
/** Upper bound on a record's size apart from its value: key, fields and batch header. */
const RECORD_OVERHEAD_BYTES = 256;
/** Records written within this time of a misdirected write may be lost. */
const MISDIRECTED_MS = 20_000;

interface Sent {
  readonly place: PartitionHistory;
  readonly bytes: number;
  /** Number of send attempts. */
  sends: number;
  /** A retry of it must not be stored again. */
  readonly idempotent: boolean;
  /** Offsets at which the record was observed. */
  readonly at: Set<number>;
}

/** The record at an offset, with the request and response times of its first observation. */
interface Known {
  readonly record: string;
  readonly asked: number;
  readonly seen: number;
}

/** Bounds on a group's committed offset for a partition. */
interface Progress {
  least: number;
  since: number;
  /** The highest offset in any commit request. */
  tried: number;
}

export class PartitionHistory {
  readonly topic: Topic;
  readonly partition: PartitionIndex;
  readonly known = new Map<number, Known>();
  /** Offsets that the node reported as corrupt. */
  readonly damaged = new Set<number>();
  /** Offsets returned by the final full read. */
  readonly last = new Set<number>();
  /** The highest log start offset reported. */
  begin = 0;
  /** True if retention or DeleteRecords may remove old records. */
  retains: boolean;
  /** Offset and time of the last acknowledged DeleteRecords. */
  deletedTo = 0;
  deletedAt = 0;
  /** The highest end offset that clients observed, and when. */
  end = 0;
  endSeen = 0;
  /** The topic was deleted. */
  deleted = false;
  /** For in-memory topics, the time in ms when the contents were last lost; otherwise -1. */
  forgottenAt = -1;

  constructor(topic: Topic, partition: PartitionIndex) {
    this.topic = topic;
    this.partition = partition;
    this.retains = topic.settings.retentionBytes >= 0;
  }

  get id(): PartitionId {
    return this.topic.partitions[this.partition] as PartitionId;
  }

  get name(): string {
    return `${this.topic.name}/${this.partition}`;
  }

  get inMemory(): boolean {
    return this.topic.settings.engine === 'memory';
  }

  /** Resets the known end offset after a permitted loss. */
  shrunk(): void {
    this.end = 0;
  }
}

export class Checker {
  readonly violations: string[] = [];
  /** Operations that were acknowledged. */
  acked = 0;
  recordsRead = 0;
  /** Times at which unsynced data may have been lost. */
  readonly #losses: number[] = [];
  readonly #misdirected: number[] = [];
  /** Partitions with bits flipped at rest. */
  readonly #flipped = new Set<number>();
  /** Partitions whose producer state may have been lost. */
  readonly #producerStateLost = new Set<number>();
  #internalLogCorrupt = false;
  /** The node's wall clock has jumped, so checks based on age do not apply. */
  jumped = false;
  /** Upper bound on how far the clock has jumped forward. */
  aheadMs = 0;
  readonly #partitions = new Map<string, PartitionHistory>();
  readonly #sent = new Map<string, Sent>();
  /** The client that received each producer id. */
  readonly #producerIds = new Map<number, string>();
  readonly #progress = new Map<string, Progress>();
  readonly #now: () => number;

  constructor(now: () => number) {
    this.#now = now;
  }

  violate(what: string): void {
    this.violations.push(`${(this.#now() / 1_000).toFixed(3)} s: ${what}`);
  }

  // ---- injected faults

  unsyncedDataLost(): void {
    this.#losses.push(this.#now());
  }

  misdirected(): void {
    this.#misdirected.push(this.#now());
  }

  /** Records a bit flip. The flag says whether it may also destroy producer state. */
  flipped(partition: number, forgetful: boolean): void {
    this.#flipped.add(partition);
    if (forgetful) this.#producerStateLost.add(partition);
  }

  /**
   * Records a bit flip in an internal log. With no second copy, the node may become unavailable but must not return
   * wrong data.
   */
  internalLogFlipped(): void {
    this.#internalLogCorrupt = true;
  }

  /** True if the faults so far permit the node to stay unavailable. */
  get allowsUnavailability(): boolean {
    return this.#internalLogCorrupt || this.hadMisdirectedWrite;
  }

  /** True if the node may report this partition as corrupt. */
  allowsCorruption(place: PartitionHistory): boolean {
    return this.#flipped.has(place.id) || this.allowsUnavailability;
  }

  /** Records that a crash emptied the matching in-memory partitions. Their offsets either continue or restart at 0. */
  memoryLost(held: (partition: number) => boolean): void {
    for (const place of this.#partitions.values()) {
      if (!place.inMemory || !held(place.id)) continue;
      place.forgottenAt = this.#now();
      place.end = 0;
      place.begin = 0;
      place.endSeen = this.#now();
    }
  }

  /** True if the faults so far permit losing acknowledged records, and with them producer sequences. */
  allowsLoss(place: PartitionHistory): boolean {
    if (place.inMemory) return place.forgottenAt >= 0;
    if (this.#flipped.has(place.id)) return true;
    return (place.topic.settings.durability === 'interval' && this.#losses.length > 0) || this.#misdirected.length > 0;
  }

  /** True after a misdirected write, which also voids the guarantees of the internal logs. */
  get hadMisdirectedWrite(): boolean {
    return this.#misdirected.length > 0;
  }

  // ---- topics

  place(topic: TopicId, partition: PartitionIndex): PartitionHistory | undefined {
    return this.#partitions.get(`${topic}/${partition}`);
  }

  get places(): readonly PartitionHistory[] {
    return [...this.#partitions.values()];
  }

  /** Registers a topic's partitions. */
  topic(topic: Topic): void {
    for (const partition of topic.partitions.keys()) {
      const key = `${topic.id}/${partition}`;
      if (!this.#partitions.has(key))
        this.#partitions.set(key, new PartitionHistory(topic, partition as PartitionIndex));
    }
  }

  producerId(producerId: number, to: string): void {
    this.acked += 1;
    const other = this.#producerIds.get(producerId);
    if (other !== undefined) this.violate(`producer id ${producerId} of ${other} was given to ${to}`);
    this.#producerIds.set(producerId, to);
  }

  // ---- records

  sent(place: TopicIdPartition, record: string, bytes: number, idempotent: boolean): void {
    const known = this.#sent.get(record);
    if (known !== undefined) known.sends += 1;
    else {
      const history = this.place(place.topic, place.partition) as PartitionHistory;
      this.#sent.set(record, { place: history, bytes, sends: 1, idempotent, at: new Set() });
    }
  }

  /** Records an acknowledgement of `records` with base offset `offset`. */
  acknowledged(place: PartitionHistory, offset: number, records: readonly string[], asked: number): void {
    this.acked += 1;
    records.forEach((record, index) => {
      this.#observe(place, offset + index, record, asked, 'acknowledged');
    });
    this.#raiseEnd(place, offset + records.length, asked);
  }

  read(place: PartitionHistory, offset: number, record: string, bytes: number, asked: number): void {
    this.recordsRead += 1;
    const sent = this.#sent.get(record);
    if (sent === undefined) this.violate(`${place.name} ${offset}: ${record} was read and never sent`);
    else if (sent.place !== place) this.violate(`${place.name} ${offset}: ${record} of ${sent.place.name} was read`);
    else if (sent.bytes !== bytes)
      this.violate(`${place.name} ${offset}: ${record} has ${bytes} bytes of ${sent.bytes}`);
    else this.#observe(place, offset, record, asked, 'read');
    if (offset < place.deletedTo && asked > place.deletedAt && !this.allowsCorruption(place))
      this.violate(`${place.name} ${offset}: ${record} was read, and had been deleted`);
  }

  /** Checks that a reported end offset is not below one observed before the request was sent. */
  bounds(place: PartitionHistory, end: number, asked: number): void {
    const binding = place.topic.settings.durability === 'fsync' && this.#misdirected.length === 0;
    if (binding && asked > place.endSeen && end < place.end)
      this.violate(`${place.name}: readers saw the end at ${place.end} and then at ${end}`);
    this.#raiseEnd(place, end, asked);
  }

  /** Records an acknowledged DeleteRecords. */
  deleted(place: PartitionHistory, to: number): void {
    this.acked += 1;
    this.begins(place, to);
    place.deletedTo = Math.max(place.deletedTo, to);
    place.deletedAt = this.#now();
  }

  begins(place: PartitionHistory, offset: number): void {
    if (!place.retains && place.forgottenAt < 0)
      this.violate(`${place.name} begins at ${offset}, but has no retention limit`);
    place.begin = Math.max(place.begin, offset);
  }

  damage(place: PartitionHistory, offset: number): void {
    place.damaged.add(offset);
    if (!this.allowsCorruption(place)) this.violate(`${place.name} ${offset}: reported as corrupt without a bit flip`);
  }

  #raiseEnd(place: PartitionHistory, end: number, asked: number): void {
    if (end <= place.end || asked <= place.forgottenAt) return;
    place.end = end;
    place.endSeen = this.#now();
  }

  #observe(place: PartitionHistory, offset: number, record: string, asked: number, how: string): void {
    const known = place.known.get(offset);
    if (known !== undefined && known.record !== record && !this.#mayBeLost(place, known))
      this.violate(`${place.name} ${offset}: ${record} was ${how} where ${known.record} had been`);
    this.#once(place, offset, record);
    if (known?.record !== record) place.known.set(offset, { record, asked, seen: this.#now() });
  }

  /** A record may be stored once per send attempt, or only once if it is idempotent. */
  #once(place: PartitionHistory, offset: number, record: string): void {
    const sent = this.#sent.get(record);
    if (sent === undefined || sent.at.has(offset)) return;
    for (const other of sent.at) {
      const known = place.known.get(other);
      if (known?.record !== record || this.#mayBeLost(place, known)) sent.at.delete(other);
    }
    sent.at.add(offset);
    const once = sent.idempotent && !this.#producerStateLost.has(place.id);
    if (sent.at.size > (once ? 1 : sent.sends))
      this.violate(`${place.name}: ${record} is at ${[...sent.at].join(' and ')}, and was sent ${sent.sends} times`);
  }

  /** True if a fault occurred before the topic's durability guarantee covered the record. */
  #mayBeLost(place: PartitionHistory, { asked, seen }: Known): boolean {
    if (place.inMemory) return asked <= place.forgottenAt;
    const { durability, flushIntervalMs } = place.topic.settings;
    const window = flushIntervalMs + FLUSH_SLACK_MS;
    if (this.#misdirected.some((at) => at > asked - MISDIRECTED_MS && at < seen + MISDIRECTED_MS)) return true;
    return durability === 'interval' && this.#losses.some((at) => asked <= at && at <= seen + window);
  }

  // ---- committed offsets

  committing(group: string, place: PartitionHistory, offset: number): void {
    const progress = this.#progressOf(group, place);
    progress.tried = Math.max(progress.tried, offset);
  }

  hasCommitted(group: string, place: PartitionHistory, offset: number): void {
    const progress = this.#progressOf(group, place);
    if (offset <= progress.least) return;
    progress.least = offset;
    progress.since = this.#now();
  }

  /** Checks a committed offset that the node reported; -1 means none. */
  committed(group: string, place: PartitionHistory, offset: number, asked: number): void {
    const { least, since, tried } = this.#progressOf(group, place);
    // If consumed records were lost in a power cut, the group's offset may move back to the new log end.
    const isLossy = place.topic.settings.durability === 'interval' && this.#losses.length > 0;
    if (asked > since && offset < least && !this.hadMisdirectedWrite && !isLossy)
      this.violate(`${group} had committed ${least} of ${place.name}, and then ${offset}`);
    if (offset > tried) this.violate(`${group} has offset ${offset} of ${place.name}, which was never committed`);
    this.hasCommitted(group, place, offset);
  }

  #progressOf(group: string, place: PartitionHistory): Progress {
    const key = `${group} ${place.name}`;
    const progress = this.#progress.get(key) ?? { least: -1, since: 0, tried: -1 };
    this.#progress.set(key, progress);
    return progress;
  }

  // ---- final checks

  /**
   * The offset that a caught-up reader must reach. Excludes trailing records that may have been lost, and unobserved
   * offsets just before them.
   */
  requiredEnd(place: PartitionHistory): number {
    let end = place.end;
    for (; end > 0; end--) {
      const last = place.known.get(end - 1);
      const mayBeGone = last === undefined ? end < place.end : this.#mayBeLost(place, last);
      if (!mayBeGone) break;
    }
    return end;
  }

  /** Checks the final full read for missing records. */
  finish(): void {
    for (const place of this.#partitions.values()) {
      if (place.deleted) continue;
      this.#retained(place);
      for (const [offset, known] of place.known)
        if (
          offset >= place.begin &&
          !place.last.has(offset) &&
          !place.damaged.has(offset) &&
          !this.#mayBeLost(place, known)
        )
          this.violate(`${place.name} ${offset}: ${known.record}, seen at ${known.seen} ms, is lost`);
    }
  }

  /** Once retention has deleted anything, at least `retentionBytes` must remain. */
  #retained(place: PartitionHistory): void {
    const { retentionBytes, segmentBytes } = place.topic.settings;
    if (retentionBytes < 0 || place.begin === 0 || this.allowsCorruption(place)) return;
    let bytes = 0;
    for (const offset of place.last)
      bytes += RECORD_OVERHEAD_BYTES + (this.#sent.get(place.known.get(offset)?.record ?? '')?.bytes ?? 0);
    // The upper bound allows for the active segment and one that is not yet sealed.
    if (bytes < retentionBytes || bytes > retentionBytes + 3 * segmentBytes)
      this.violate(`${place.name}: ${bytes} bytes are left from ${place.begin} on, ${retentionBytes} are to be kept`);
  }
}
