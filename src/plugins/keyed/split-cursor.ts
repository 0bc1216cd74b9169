/**
 * Splits one old partition of the actors while all of them pause; see growth.ts. Each call is one bounded transaction.
 *
 * First it appends each unfinished message again, to the partition that its actor has from now on, and the group's offset
 * tracks that. Then it moves the entries of the store, which tracks that by itself. A new partition inherits its parent's
 * steady time, so the stored delays stay as they are.
 */
import type { LedPartition } from '../../../actors/plugins/contract.ts';
import type { ReceivedMessage } from '../../client/received-message.ts';
import { ownerOfEntry } from '../../model/components/actor-requests.ts';
import {
  decodeActor,
  holdsActor,
  PARTITION_KEY,
  type PartitionGrowth,
  type PartitionRecord,
} from '../../model/components/keyed-actors.ts';
import type { Offset, PartitionId, PartitionIndex } from '../../model/ids.ts';
import { MIB } from '../../model/limits.ts';
import type { Topic } from '../../model/topics/topic.ts';
import type { OffsetStore } from '../worker/offset-store.ts';
import type { Progress } from '../worker/progress.ts';
import type { Output } from '../worker/publisher.ts';
import type { TimedContent } from '../worker/records.ts';
import type { StoreChanges, StoredValues } from '../worker/store.ts';
import type { Cursor } from '../worker/tailer.ts';
import { textOf, withoutHeld } from './actor-store.ts';
import { type Envelope, partitionOfActor, queuedOf, storedOf, unseal } from './envelope.ts';
import type { KeyedTools } from './tools.ts';

/** A transaction takes no more entries of the store beyond this number or size. */
const TRANSACTION_ENTRIES = 10_000;
const TRANSACTION_CHARS = 2 * MIB;

export function partitionRecordOf({ clock }: KeyedTools, { store }: OffsetStore): PartitionRecord {
  const text = store?.get(PARTITION_KEY);
  return text === undefined ? { steppedMs: 0, at: clock.now(), version: 1 } : JSON.parse(text);
}

export function commitGrowth(tools: KeyedTools, offsetStore: OffsetStore, growth: PartitionGrowth): Promise<void> {
  const record = JSON.stringify({ ...partitionRecordOf(tools, offsetStore), growth });
  return offsetStore.exclusively(() => offsetStore.commit(offsetStore.offset, new Map([[PARTITION_KEY, record]]), []));
}

const outputTo = (target: Topic, index: number, { key, value, headers, timestamp }: TimedContent): Output => ({
  ...{ key, value, headers, timestamp, target },
  partition: index as PartitionIndex,
  log: target.partitions[index] as PartitionId,
});

/**
 * Returns an actor's record after the split, or null if it needs none. Its held messages are then unread again.
 * @param shift lowers the offsets of its copied messages, which must precede all those of its new partition.
 */
function afterSplit(text: string, shift: number): string | null {
  const stored = decodeActor(text);
  if (stored.retry === undefined) return text;
  const record = withoutHeld(stored);
  const messages = stored.retry.messages.map(queuedOf).map((queued) => storedOf({ ...queued, id: queued.id - shift }));
  return textOf({ ...record, retry: record.retry && { ...record.retry, messages } });
}

export class SplitCursor implements Cursor {
  readonly idleMs = 0;
  isEnded = false;
  progress: Progress | undefined;
  readonly #tools: KeyedTools;
  readonly #partition: LedPartition;
  readonly #state: Topic;
  readonly #offsetStore: OffsetStore;
  readonly #store: StoredValues;
  readonly #counts: Pick<PartitionGrowth, 'from' | 'to'>;
  #record: PartitionRecord;
  /** Deleting and replacing entries does not disturb the iterator of a map. */
  #entries: Iterator<[string, string]> | undefined;

  constructor(
    tools: KeyedTools,
    partition: LedPartition,
    state: Topic,
    offsetStore: OffsetStore,
    { from, to }: PartitionGrowth,
  ) {
    this.#tools = tools;
    this.#partition = partition;
    this.#state = state;
    this.#offsetStore = offsetStore;
    this.#store = offsetStore.store as StoredValues;
    this.#counts = { from, to };
    this.#record = partitionRecordOf(tools, offsetStore);
  }

  get offset(): Offset {
    return this.#offsetStore.offset;
  }

  get bytesMax(): number {
    return this.#entries === undefined ? MIB : 1;
  }

  async advance(messages: Iterable<ReceivedMessage>, next: Offset): Promise<number> {
    this.progress?.awaits(`its actors to move to ${this.#counts.to} partitions`);
    await this.#offsetStore.exclusively(() => {
      const { growth } = this.#record;
      if (growth?.to !== this.#counts.to) return this.#begin();
      if (this.offset < growth.end) return this.#moveMessages(messages, Math.min(next, growth.end) as Offset);
      return this.#moveEntries(growth);
    });
    this.progress?.advanced();
    return 0;
  }

  /** Records where the old messages end, because the copies of some will follow them in the same log. */
  async #begin(): Promise<void> {
    const end = await this.#tools.broker.confirmedEnd(this.#partition.id);
    this.#record = { ...this.#record, growth: { ...this.#counts, step: 'moving', end } };
    await this.#commit(this.offset, new Map(), []);
  }

  async #moveMessages(messages: Iterable<ReceivedMessage>, until: Offset): Promise<void> {
    const { topic, index } = this.#partition;
    const { held } = this.#record;
    // A reset of the group has made all messages after the new offset unread.
    const readTo = held?.from === this.offset ? held.readTo : 0;
    const copies: Output[] = [];
    for (const message of messages) {
      if (message.offset >= until) break;
      const envelope = unseal(message);
      if (message.offset < readTo && !this.#isHeld(envelope, message.offset)) continue;
      const target = envelope === undefined ? index : partitionOfActor(envelope.key, this.#counts.to);
      // After a reset, the log may show messages of actors that an earlier split has moved away.
      if (target % this.#counts.from === index) copies.push(outputTo(topic, target, message));
    }
    this.#record = { ...this.#record, held: until < readTo ? { from: until, readTo } : undefined };
    await this.#commit(until, new Map(), copies);
  }

  /** An operator's change is never held, because it passes the messages that wait. */
  #isHeld(envelope: Envelope | undefined, offset: number): boolean {
    if (envelope === undefined || envelope.message.topic === this.#tools.topics.control) return false;
    const held = decodeActor(this.#store.get(envelope.key)).extra?.held;
    return held !== undefined && offset >= held[0];
  }

  async #moveEntries(growth: PartitionGrowth): Promise<void> {
    const changes: StoreChanges = new Map();
    const outputs = this.#entries === undefined ? this.#recordsOfChildren() : [];
    this.#entries ??= this.#store.entries();
    let isLast = false;
    for (let [count, chars] = [0, 0]; count < TRANSACTION_ENTRIES && chars < TRANSACTION_CHARS; count++) {
      const entry = this.#entries.next();
      isLast = entry.done === true;
      if (entry.done) break;
      const [key, stored] = entry.value;
      if (key === PARTITION_KEY) continue;
      const target = partitionOfActor(ownerOfEntry(key), this.#counts.to);
      const stays = target === this.#partition.index;
      const text = holdsActor(key) ? afterSplit(stored, stays ? 0 : growth.end) : stored;
      if (stays && text === stored) continue;
      changes.set(key, stays ? text : null);
      if (!stays && text !== null) outputs.push(this.#entryIn(target, key, text));
      chars += key.length + stored.length;
    }
    const step = isLast ? 'moved' : 'moving';
    this.#record = { ...this.#record, held: undefined, hot: undefined, growth: { ...growth, step } };
    await this.#commit(this.offset, changes, outputs);
    this.isEnded = isLast;
  }

  #recordsOfChildren(): Output[] {
    const { from, to } = this.#counts;
    const text = JSON.stringify({
      ...this.#record,
      held: undefined,
      hot: undefined,
      growth: undefined,
      changesTo: undefined,
    });
    const records: Output[] = [];
    for (let child = this.#partition.index + from; child < to; child += from)
      records.push(this.#entryIn(child, PARTITION_KEY, text));
    return records;
  }

  #entryIn(index: number, key: string, text: string): Output {
    const timestamp = this.#tools.clock.now();
    return outputTo(this.#state, index, { key: Buffer.from(key), value: Buffer.from(text), headers: [], timestamp });
  }

  #commit(offset: Offset, changes: StoreChanges, outputs: readonly Output[]): Promise<void> {
    return this.#offsetStore.commit(offset, changes.set(PARTITION_KEY, JSON.stringify(this.#record)), outputs);
  }
}
