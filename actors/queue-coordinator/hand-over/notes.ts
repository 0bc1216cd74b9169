/**
 * What a coordinator that moves as planned leaves for its successor: the state of live connections, which is otherwise
 * not logged. The notes count only if they are complete and nothing follows them in the state log.
 *
 * Notes are encoded as a change to a queue that does not exist.
 */
import type { Consumer } from '../../../src/core/delivery/consumer.ts';
import type { Queue } from '../../../src/core/delivery/queue.ts';
import type { WindowNote } from '../../../src/core/delivery/window.ts';
import type { CoordinatorRecord, NoteRecord } from '../engine.ts';
import type { Routing, StateWriter } from '../roles.ts';

type Owner = StateWriter & Pick<Routing, 'rerouting'>;

type Lease = readonly [position: number, owner: string, deliveries: number, leaseId: number];

export type Note =
  | { readonly kind: 'extension'; readonly name: string; readonly note: unknown }
  | { readonly kind: 'window'; readonly queue: number; readonly note: WindowNote }
  | { readonly kind: 'leases'; readonly queue: number; readonly leases: readonly Lease[] }
  /** `turns` has the consumers in their order, and so starts with the active one. */
  | {
      readonly kind: 'queue';
      readonly queue: number;
      readonly turns: readonly string[];
      readonly recovered: Queue['recovered'];
    }
  | { readonly kind: 'end'; readonly cluster: string; readonly at: number; readonly rerouting: boolean };

/** The successor commits this before it delivers anything, so that the notes are used once. */
export const NOTES_TAKEN: CoordinatorRecord = { type: 'window', id: 0 };

const LEASES_PER_NOTE = 1_000;
/** No connection waits this long. Older notes are from before a stop of the whole cluster, or from a backup. */
const AGE_MS_MAX = 120_000;

const turnOf = ({ owner, priority = 0 }: Consumer): string => `${priority} ${owner}`;

export class Notes {
  readonly #engine: Owner;
  /** The notes at the end of the log. */
  readonly records: NoteRecord[] = [];

  constructor(engine: Owner) {
    this.#engine = engine;
  }

  /** Call for every record of the log. */
  apply(record: CoordinatorRecord): void {
    if ('note' in record) this.records.push({ ...record, note: new Uint8Array(record.note) });
    else if (this.records.length > 0) this.records.length = 0;
  }

  /** Nothing may change afterwards. Extensions may still propose records, so all notes are collected first. */
  write(): void {
    const engine = this.#engine;
    const notes = Array.from(this.#collect(), (note) => new Uint8Array(engine.init.codec.encode(note)));
    for (const note of notes) engine.propose({ type: 'window', id: 0, note });
  }

  *#collect(): Generator<Note> {
    const { extensions, state, client, now, rerouting } = this.#engine;
    for (const [name, extension] of extensions)
      for (const note of extension.handOver?.() ?? []) yield { kind: 'extension', name, note };
    for (const { id: queue, extension, window, consumers, recovered } of state.queues.values()) {
      if (extension === undefined) continue;
      for (const note of window.handOver()) yield { kind: 'window', queue, note };
      const leases: Lease[] = [];
      for (const { entry, state, until, owner, deliveries, leaseId } of window.slots)
        if (state === 'leased' && until === 0) leases.push([entry.position, owner, deliveries, leaseId]);
      while (leases.length > 0) yield { kind: 'leases', queue, leases: leases.splice(0, LEASES_PER_NOTE) };
      if (consumers.length > 1 || recovered !== null)
        yield { kind: 'queue', queue, turns: consumers.map(turnOf), recovered };
    }
    yield { kind: 'end', cluster: client.metadata.cluster.info.id, at: now, rerouting };
  }

  /** Returns none unless the predecessor has completed its hand-over. */
  read(): Note[] {
    const { init, client } = this.#engine;
    const notes = this.records.map(({ note }) => init.codec.decode(note) as Note);
    const end = notes.at(-1);
    const isComplete = end?.kind === 'end' && end.cluster === client.metadata.cluster.info.id;
    return isComplete && client.context.now() - end.at < AGE_MS_MAX ? notes : [];
  }

  /** Call before anything else uses the replayed queues. */
  restoreWindows(notes: readonly Note[]): void {
    const { state } = this.#engine;
    for (const note of notes) {
      if (note.kind !== 'window') continue;
      const queue = state.queues.get(note.queue);
      if (queue === undefined) continue;
      queue.window.takeOver(note.note);
      state.recharge(queue);
    }
  }

  /** Call once the extensions are loaded, in the same turn. */
  restore(notes: readonly Note[]): void {
    const engine = this.#engine;
    const { queues } = engine.state;
    if (notes.length === 0) return;
    for (const queue of queues.values()) if (queue.extension !== undefined) queue.recovered = null;
    for (const note of notes) {
      const queue = 'queue' in note ? queues.get(note.queue) : undefined;
      if (note.kind === 'extension') engine.extensions.get(note.name)?.takeOver?.(note.note);
      else if (note.kind === 'end') engine.rerouting = note.rerouting;
      else if (queue === undefined || note.kind === 'window') continue;
      else if (note.kind === 'leases') this.#restoreLeases(queue, note.leases);
      else {
        const ranks = new Map(note.turns.map((turn, rank) => [turn, rank] as const).reverse());
        const rankOf = (consumer: Consumer): number => ranks.get(turnOf(consumer)) ?? note.turns.length;
        queue.consumers = queue.consumers.toSorted((a, b) => rankOf(a) - rankOf(b));
        queue.recovered = note.recovered;
      }
    }
    engine.client.context.count('queue_hand_overs', 1);
  }

  /** A consumer inside the coordinator starts afresh, so its messages return to the queue. */
  #restoreLeases(queue: Queue, leases: readonly Lease[]): void {
    const { window, consumers, extension = '' } = queue;
    const holders = new Map(consumers.map(({ owner, holder }) => [owner, holder]));
    const hasOwners = this.#engine.extensions.get(extension)?.keepsLeases?.(queue);
    for (const [position, owner, deliveries, leaseId] of leases) {
      const slot = window.reach(position);
      if (slot === undefined) continue;
      slot.leaseId = leaseId;
      if (!hasOwners) continue;
      Object.assign(slot, { owner, deliveries, holder: holders.get(owner) });
      window.transition(slot, 'leased');
    }
  }
}
