/**
 * The packet ids of a session's unfinished outbound messages. Changes are collected and logged as one record, so a
 * QoS 1 message that is acknowledged within {@link SAVE_DELAY_MS} is never logged.
 */
import { assert } from '../../../src/model/assert.ts';
import { PACKET_ID_MAX } from '../../../src/protocols/mqtt/packets.ts';
import type { ExtensionHost } from '../../queue-coordinator/extension.ts';

/** The state of an id after PUBREL was sent. Any other state is twice the queue position, plus 1 for QoS 2. */
export const RELEASED = -1;
export const positionOf = (state: number): number => Math.floor(state / 2);
export const isExactlyOnce = (state: number): boolean => state % 2 === 1;

/** Replaces all of the session's ids. */
export interface InflightRecord {
  readonly type: 'inflight';
  readonly client: string;
  readonly states: readonly (readonly [packetId: number, state: number])[];
}

const SAVE_DELAY_MS = 50;

export class Inflight {
  readonly #client: string;
  /** Null if the session is not logged. */
  readonly #host: ExtensionHost | null;
  #states = new Map<number, number>();
  /** The next message gets the first free id after this one. */
  lastId = 0;
  #loggedSize = 0;
  #changed = false;
  #isScheduled = false;

  constructor(client: string, host: ExtensionHost | null) {
    this.#client = client;
    this.#host = host;
  }

  get isLogged(): boolean {
    return this.#host !== null;
  }

  get size(): number {
    return this.#states.size;
  }

  /** In the order in which the messages were sent. */
  entries(): Iterable<readonly [packetId: number, state: number]> {
    return this.#states;
  }

  get(packetId: number): number | undefined {
    return this.#states.get(packetId);
  }

  freeId(alsoInUse: Pick<ReadonlySet<number>, 'has' | 'size'>): number {
    assert(this.size + alsoInUse.size < PACKET_ID_MAX, 'every packet id is in use');
    do this.lastId = (this.lastId % PACKET_ID_MAX) + 1;
    while (this.#states.has(this.lastId) || alsoInUse.has(this.lastId));
    return this.lastId;
  }

  sent(packetId: number, position: number, qos: 1 | 2): void {
    const state = this.get(packetId);
    assert(state === undefined || positionOf(state) === position, 'a packet id in use was given to another message');
    this.#states.set(packetId, 2 * position + qos - 1);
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

  apply({ states }: InflightRecord): void {
    this.#states = new Map(states);
    this.#loggedSize = states.length;
  }

  record(): InflightRecord {
    // A snapshot also puts these ids into the log.
    this.#loggedSize ||= this.size;
    return { type: 'inflight', client: this.#client, states: [...this.#states] };
  }

  save(atOnce: boolean): void {
    if (!this.#changed || this.#host === null) return;
    if (atOnce) {
      this.#changed = false;
      if (this.size + this.#loggedSize > 0) this.#host.propose(this.record());
    } else if (!this.#isScheduled) {
      this.#isScheduled = true;
      this.#host.after(SAVE_DELAY_MS, () => {
        this.#isScheduled = false;
        this.save(true);
      });
    }
  }
}
