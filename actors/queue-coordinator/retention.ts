/**
 * Tells a partition which records the queues still need. If indexed queues use less than half of what it wants to
 * delete, their records are copied to the relocation log, so that one forgotten message does not pin a shared log.
 */
import { isInRange, type LogRange, type LogUsage } from '../../src/delivery/queue-index.ts';
import { relocatedHeaders } from '../../src/delivery/record-decoding.ts';
import { BatchBuilder, recordBytesMax } from '../../src/model/batch-builder.ts';
import { MIB } from '../../src/model/limits.ts';
import { RELOCATION_LOG } from '../../src/model/queue.ts';
import { RELOCATION_SETTINGS } from '../partition/contract.ts';
import type { RetentionQuery } from './contract.ts';
import type { Engine } from './engine.ts';

const RELOCATED_RECORDS_MAX = 2_000;
const RELOCATED_BYTES = MIB;

export class Retention {
  readonly #engine: Engine;
  #relocating = false;

  constructor(engine: Engine) {
    this.#engine = engine;
  }

  /** Responds with the lowest needed offset, once the acks and relocations that it reflects are committed. */
  answer(query: RetentionQuery, respond: (lowest: number, counted: number) => void): void {
    const { state, mover, client, extensions } = this.#engine;
    const { log, begin, end, before, dropBefore } = query;
    const expired: LogUsage = { lowest: before, bytes: 0 };
    let lowest = Math.min(end, Math.max(dropBefore, state.routed.get(log) ?? end), mover.state.lowestOffset(log));
    let counted = lowest;
    const topic = client.topics.ownerOf(log)?.topic;
    for (const queue of state.queues.values()) {
      const usage: LogUsage = { lowest: end, bytes: 0 };
      queue.window.measure({ log, before: end }, usage);
      if (usage.lowest < begin && queue.window.backlog.indexed) {
        this.#engine.propose({ type: 'trimmed', log, begin });
        queue.wake();
      }
      // Without a dead-letter topic, messages are counted as dropped after their records are deleted.
      if (queue.settings.deadLetterTopic === '') usage.lowest = Math.max(usage.lowest, dropBefore);
      else if (usage.lowest < dropBefore) queue.evict({ log, before: dropBefore });
      lowest = Math.min(lowest, usage.lowest);
      if (usage.lowest < counted && !(topic && extensions.get(queue.extension ?? '')?.hasOwnLimit?.(queue, topic)))
        counted = usage.lowest;
      if (usage.lowest < before && queue.window.backlog.indexed) queue.window.measure({ log, before }, expired);
    }
    // Copies that are appended but not yet logged are not referenced by anything.
    if (this.#relocating && log === RELOCATION_LOG) lowest = 0;
    this.#engine.whenCommitted(() => respond(lowest, counted));
    if (!this.#relocating && expired.bytes > 0 && 2 * expired.bytes < query.expiredBytes)
      this.#relocate({ log, before });
  }

  #oldestOffsets(range: LogRange): number[] {
    const offsets = new Set<number>();
    for (const { window } of this.#engine.state.queues.values()) {
      if (!window.backlog.indexed) continue;
      for (const { entry } of window.slots) if (isInRange(entry, range)) offsets.add(entry.logOffset);
      for (const lane of window.backlog.lanes)
        for (const { logOffset } of lane.within(range)) if (offsets.add(logOffset).size >= RELOCATED_RECORDS_MAX) break;
    }
    return [...offsets].sort((a, b) => a - b);
  }

  /** Copies one batch after another. A failure ends the run; the partition asks again later. */
  #relocate(range: LogRange): void {
    const { reader } = this.#engine;
    const { log } = range;
    const remaining = this.#oldestOffsets(range).reverse();
    const builder = new BatchBuilder();
    const offsets: number[] = [];
    this.#relocating = true;
    reader.until((waiter) => {
      for (; remaining.length > 0 && builder.bytes < RELOCATED_BYTES; remaining.pop()) {
        const message = reader.lookup(log, remaining.at(-1) as number, waiter);
        if (message === 'loading') return false;
        if (message === 'end' || 'next' in message) continue;
        const headers = relocatedHeaders(message);
        if (builder.bytes + recordBytesMax(message.key, message.value, headers) > RELOCATION_SETTINGS.batchBytesMax)
          break;
        builder.add(this.#engine.now, message.key, message.value, headers);
        offsets.push(message.logOffset);
      }
      if (offsets.length === 0) this.#relocating = false;
      else this.#store(range, offsets, builder.finish(this.#engine.init.codec.crc32c));
      return true;
    });
  }

  #store(range: LogRange, offsets: readonly number[], batch: Uint8Array): void {
    const { client } = this.#engine;
    client.append(RELOCATION_LOG, batch, (response) => {
      this.#relocating = false;
      if (response.type === 'refused') return;
      this.#engine.propose({ type: 'relocated', log: range.log, offsets, base: response.baseOffset });
      client.context.count('queue_records_relocated', offsets.length);
      this.#relocate(range);
    });
  }
}
