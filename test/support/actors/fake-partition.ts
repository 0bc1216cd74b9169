/**
 * An in-memory fake of the partition actor. Tests can make it delay or reject appends. Its batches survive actor
 * crashes.
 */

import type { PartitionRequest, PartitionResponse } from '../../../actors/partition/contract.ts';
import type { Actor, Address, Context } from '../../../runtime/actor.ts';
import { type Fault, type FaultCode, fault } from '../../../src/model/faults.ts';
import { id, type Offset } from '../../../src/model/ids.ts';
import { readMaxTimestamp, readNextOffset, stampBatch } from '../../../src/records/batch.ts';

type Append = Extract<PartitionRequest, { readonly type: 'append' }>;
type Mark = Extract<PartitionRequest, { readonly type: 'mark' }>;
interface Batch {
  readonly base: number;
  readonly next: number;
  readonly bytes: Uint8Array;
}

/** The fake's persistent data and fault switches. */
export class FakeLog {
  batches: Batch[] = [];
  begin = 0;
  /** The high watermark. */
  committed = 0;
  end = 0;
  /** Appends stay uncommitted and unanswered until `release`. */
  hold = false;
  /** If set, every append is rejected with this fault. */
  refuse: Fault | null = null;
  /** If set, `measure` and `describe` get no reply. */
  silent = false;
  /** Log end offset when the actor started. */
  opened = 0;
  /** Transaction markers received. `marking` selects the reply. */
  readonly marks: { readonly producer: number; readonly epoch: number; readonly commit: boolean }[] = [];
  marking: 'answers' | 'silent' | FaultCode = 'answers';
  /** Caps each read regardless of the requested size. */
  readBytesMax = Number.POSITIVE_INFINITY;
  appends = 0;
  /** The `follows` flag of each append. */
  readonly following: boolean[] = [];
  reads = 0;
  #held: (() => void)[] = [];
  #watchers: { readonly offset: number; readonly ready: () => void }[] = [];

  append(message: Append, answer: (answer: PartitionResponse) => void): void {
    this.appends++;
    this.following.push(message.follows === true);
    const { request } = message;
    if (this.refuse !== null) {
      answer({ type: 'refused', request, fault: this.refuse });
      return;
    }
    const bytes = message.bytes.slice();
    const base = this.end;
    stampBatch(bytes, 0, id(base), id(0));
    const next: number = readNextOffset(bytes);
    this.end = next;
    const commit = (): void => {
      this.batches.push({ base, next, bytes });
      this.committed = next;
      answer({ type: 'appended', request, baseOffset: id(base), begin: id(this.begin) });
      for (const watcher of this.#watchers.splice(0)) {
        if (watcher.offset < this.committed) watcher.ready();
        else this.#watchers.push(watcher);
      }
    };
    if (this.hold) this.#held.push(commit);
    else commit();
  }

  mark({ request, producer, epoch, commit }: Mark, answer: (answer: PartitionResponse) => void): void {
    this.marks.push({ producer, epoch, commit });
    if (this.marking === 'answers')
      answer({ type: 'appended', request, baseOffset: id(this.end), begin: id(this.begin) });
    else if (this.marking !== 'silent')
      answer({ type: 'refused', request, fault: fault(this.marking, 'injected failure') });
  }

  /** Commits the held appends. The test must then run the world to deliver the replies. */
  release(): void {
    this.hold = false;
    for (const commit of this.#held.splice(0)) commit();
  }

  read(offset: number, bytesMax: number): { readonly bytes: Uint8Array; readonly next: number } | Fault {
    this.reads++;
    if (offset < this.begin || offset > this.end) return fault('OFFSET_OUT_OF_RANGE', `${offset}`);
    const most = Math.min(bytesMax, this.readBytesMax);
    const chosen: Batch[] = [];
    let size = 0;
    for (const batch of this.batches) {
      if (batch.next <= offset || (chosen.length > 0 && size + batch.bytes.length > most)) continue;
      chosen.push(batch);
      size += batch.bytes.length;
    }
    const bytes = new Uint8Array(size);
    let at = 0;
    for (const batch of chosen) {
      bytes.set(batch.bytes, at);
      at += batch.bytes.length;
    }
    return { bytes, next: chosen.at(-1)?.next ?? offset };
  }

  watch(offset: number, ready: () => void): void {
    if (offset < this.committed) ready();
    else this.#watchers.push({ offset, ready });
  }

  trim(offset: number): void {
    this.batches = this.batches.filter(({ next }) => next > offset);
    this.begin = Math.max(this.begin, this.batches[0]?.base ?? offset);
  }

  measure(offset: number): { readonly sizeBytes: number; readonly timestamp: number } {
    const rest = this.batches.filter(({ next }) => next > offset);
    const sizeBytes = rest.reduce((sum, { bytes }) => sum + bytes.length, 0);
    const [first] = rest;
    return { sizeBytes, timestamp: first === undefined ? -1 : readMaxTimestamp(first.bytes) };
  }

  described(request: number): PartitionResponse {
    const end = id<Offset>(this.committed);
    const offsets = { begin: id<Offset>(this.begin), end, durable: end, appended: id<Offset>(this.end) };
    const rest = { opened: id<Offset>(this.opened), sizeBytes: this.sizeBytes, segments: 1, damaged: [] };
    return { type: 'described', request, ...offsets, ...rest };
  }

  get sizeBytes(): number {
    return this.batches.reduce((sum, { bytes }) => sum + bytes.length, 0);
  }
}

/** Makes the fake actor throw. */
export type Crash = { readonly type: 'crash' };

export function fakePartition(log: FakeLog, context: Context): Actor<PartitionRequest | Crash> {
  // A held append can commit after the actor has terminated; its reply is then dropped.
  let alive = true;
  log.opened = log.end;
  return {
    stopped(): void {
      alive = false;
    },
    receive(message: PartitionRequest | Crash, from: Address): void {
      const answer = (reply: PartitionResponse): void => {
        if (alive) context.reply(from, reply);
      };
      const begin: Offset = id(log.begin);
      const end: Offset = id(log.committed);
      switch (message.type) {
        case 'crash':
          throw new Error('the test wants the partition to crash');
        case 'append':
          log.append(message, answer);
          break;
        case 'read': {
          const { request } = message;
          const read = log.read(message.offset, message.bytesMax);
          if ('code' in read) answer({ type: 'refused', request, fault: read });
          else answer({ type: 'records', request, begin, end, stable: end, next: id(read.next), bytes: read.bytes });
          break;
        }
        case 'watch':
          log.watch(message.offset, () => answer({ type: 'ready', request: message.request }));
          break;
        case 'find': {
          const offset = message.at === 'begin' ? begin : end;
          answer({ type: 'found', request: message.request, offset, timestamp: -1 });
          break;
        }
        case 'measure': {
          const measured = { type: 'measured', request: message.request, begin, end } as const;
          if (!log.silent) answer({ ...measured, ...log.measure(message.offset) });
          break;
        }
        case 'describe':
          if (!log.silent) answer(log.described(message.request));
          break;
        case 'trim':
          log.trim(message.offset);
          answer({ type: 'trimmed', request: message.request, begin: id(log.begin) });
          break;
        case 'mark':
          log.mark(message, answer);
          break;
        case 'unwatch':
          break;
        default:
          throw new Error(`the fake does not know ${(message as { type: string }).type}`);
      }
    },
  };
}
