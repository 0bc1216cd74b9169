/**
 * The packet ids of a session's unfinished outbound messages. Changes are collected and logged as one record, so a
 * QoS 1 message that is acknowledged within {@link SAVE_DELAY_MS} is never logged.
 *
 * The record has the durability of the session's messages. After a power failure, the client may therefore hold QoS 2 ids
 * that the log has lost, and would discard the next messages that use them. So only the first {@link UNSYNCED_IDS} ids are
 * used without an fsync, and all of them are released after a power failure.
 */
import { assert } from '../../../src/base/assert.ts';
import { PACKET_ID_MAX } from '../../../src/protocols/mqtt/packets.ts';
import type { ExtensionHost, QueueHandle } from '../../queue-coordinator/extension.ts';

/** The state of an id after PUBREL was sent. Any other state is twice the queue position, plus 1 for QoS 2. */
export const RELEASED = -1;
export const positionOf = (state: number): number => Math.floor(state / 2);
export const isExactlyOnce = (state: number): boolean => state % 2 === 1;

/** Replaces all of the session's ids. */
export interface InflightRecord {
  readonly type: 'inflight';
  readonly client: string;
  readonly states: readonly (readonly [packetId: number, state: number])[];
  /** Later records from this start of the host may have QoS 2 ids, and yet no fsync. */
  readonly boot?: string;
  /** The client may hold ids up to this one, which a power failure has taken from the log. */
  readonly lostUpTo?: number;
}

interface Owner {
  readonly client: string;
  readonly queue: QueueHandle | null;
}

const SAVE_DELAY_MS = 50;
/** The default of `mqtt.inflightMax`. Part of the storage format. */
const UNSYNCED_IDS = 256;

export class Inflight {
  readonly #session: Owner;
  /** Null if the session is not logged. */
  readonly #host: ExtensionHost | null;
  #states = new Map<number, number>();
  /** The next message gets the first free id after this one. */
  lastId = 0;
  #loggedSize = 0;
  #changed = false;
  #isScheduled = false;
  #needsFsync = false;
  #boot: string | undefined;
  #lostUpTo = 0;

  constructor(session: Owner, host: ExtensionHost | null) {
    this.#session = session;
    this.#host = host;
  }

  get isLogged(): boolean {
    return this.#host !== null;
  }

  get size(): number {
    return this.#states.size;
  }

  get isEmpty(): boolean {
    return this.size === 0 && this.#boot === undefined && this.#lostUpTo === 0;
  }

  get #flushIntervalMs(): number {
    return this.#session.queue?.flushIntervalMs ?? 0;
  }

  /** In the order in which the messages were sent. */
  entries(): Iterable<readonly [packetId: number, state: number]> {
    return this.#states;
  }

  get(packetId: number): number | undefined {
    return this.#states.get(packetId);
  }

  /** @param boot given for a QoS 2 message, if its id may be logged without an fsync. */
  freeId(alsoInUse: Pick<ReadonlySet<number>, 'has' | 'size'>, boot?: string): number {
    const used = this.size + alsoInUse.size;
    assert(used < PACKET_ID_MAX, 'every packet id is in use');
    const isUnsynced = boot !== undefined && this.isLogged && this.#flushIntervalMs > 0 && used < UNSYNCED_IDS;
    if (isUnsynced) this.allowUnsynced(boot);
    do this.lastId = (this.lastId % (isUnsynced ? UNSYNCED_IDS : PACKET_ID_MAX)) + 1;
    while (this.#states.has(this.lastId) || alsoInUse.has(this.lastId));
    return this.lastId;
  }

  sent(packetId: number, position: number, qos: 1 | 2): void {
    const state = this.get(packetId);
    assert(state === undefined || positionOf(state) === position, 'a packet id in use was given to another message');
    this.#states.set(packetId, 2 * position + qos - 1);
    this.#needsFsync ||=
      qos === 2 && (this.#boot === undefined || packetId > UNSYNCED_IDS || this.#flushIntervalMs === 0);
    this.#changed = true;
  }

  released(packetId: number): void {
    assert(isExactlyOnce(this.get(packetId) ?? 0), 'only a QoS 2 message that awaits its PUBREC can be released');
    this.#states.set(packetId, RELEASED);
    this.#changed = true;
  }

  delete(packetId: number): void {
    this.#states.delete(packetId);
    this.#changed = true;
  }

  /** Undefined ends the permission. */
  allowUnsynced(boot: string | undefined): void {
    if (boot === this.#boot || !this.isLogged) return;
    this.#boot = boot;
    this.#changed = true;
    this.#needsFsync = true;
  }

  /** Call after a replay, with the host's present start. */
  recover(boot: string | undefined): void {
    if ((this.#boot ?? boot) !== boot) this.#lostUpTo = UNSYNCED_IDS;
    this.close();
  }

  /** The ids to release at the start of a connection, besides those that the log has. */
  *lostIds(): Generator<number> {
    for (let packetId = this.#lostUpTo; packetId > 0; packetId--) {
      const state = this.get(packetId) ?? 0;
      if (state !== RELEASED && !isExactlyOnce(state)) yield packetId;
    }
  }

  /** The client has received the releases of the lost ids from this one upwards. */
  lostIdsReleased(packetId = 1): void {
    if (packetId > this.#lostUpTo) return;
    this.#lostUpTo = packetId - 1;
    this.#changed = true;
    this.#needsFsync = true;
  }

  close(): void {
    this.allowUnsynced(undefined);
    this.save(true);
  }

  apply({ states, boot, lostUpTo = 0 }: InflightRecord): void {
    this.#boot = boot;
    this.#lostUpTo = lostUpTo;
    this.#states = new Map(states);
    this.#loggedSize = states.length;
  }

  record(): InflightRecord {
    // A snapshot also puts these ids into the log.
    this.#loggedSize ||= this.size;
    return {
      type: 'inflight',
      client: this.#session.client,
      states: [...this.#states],
      ...(this.#boot !== undefined && { boot: this.#boot }),
      ...(this.#lostUpTo > 0 && { lostUpTo: this.#lostUpTo }),
    };
  }

  save(atOnce: boolean): void {
    if (!this.#changed || this.#host === null) return;
    if (atOnce) {
      this.#changed = false;
      if (this.#needsFsync) this.#host.propose(this.record());
      else if (this.size + this.#loggedSize > 0) this.#host.propose(this.record(), this.#flushIntervalMs);
      this.#needsFsync = false;
    } else if (!this.#isScheduled) {
      this.#isScheduled = true;
      this.#host.after(SAVE_DELAY_MS, () => {
        this.#isScheduled = false;
        this.save(true);
      });
    }
  }
}
