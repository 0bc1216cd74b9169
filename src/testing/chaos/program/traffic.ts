/**
 * What has crossed the links: which process got which message, and what the program has sent. It looks for ids in the bytes and
 * parses no protocol, so it works for every client, and does not depend on what the broker reports.
 */
import { MIB } from '../../../model/limits.ts';
import type { History } from '../history.ts';
import type { Messages } from '../messages/messages.ts';
import type { ConnectionObserver } from './links.ts';

export interface Connection {
  /** Undefined if the system cannot tell which copy has opened it. */
  process?: number | undefined;
  closedAtMs?: number;
  /** When the program sent the first bytes that no bytes of the node have followed. */
  askedAtMs?: number | undefined;
}

export interface Delivery {
  readonly atMs: number;
  /** Orders the deliveries of one millisecond. */
  readonly serial: number;
  readonly connection: Connection;
  /** False if the broker sent the message, but the connection ended first. */
  readonly hasArrived: boolean;
}

/** Bytes from the program. The times are those of `performance.now()`, because their order within a millisecond matters. */
export interface Upload {
  readonly text: string;
  /** How many characters at the start of `text` repeat the previous upload. */
  readonly overlap: number;
  readonly at: number;
  readonly hasArrived: boolean;
  /** When the next bytes from the node reached the program. */
  readonly response: { at: number };
}

const FOLLOWED_MESSAGES_MAX = 500_000;
const DELIVERIES_MAX = 8;
const UPLOAD_BYTES_MAX = 128 * MIB;
const UPLOAD_OVERHEAD_BYTES = 100;
/** An id can be split between two reads. */
const OVERLAP_CHARS = { down: 16, up: 128 };
/** One delivery can have its id in the key, the headers and the value. */
const SAME_DELIVERY_MS = 250;

/** Kafka's API key 17. The other protocols accept any login on a node without accounts. */
const isSaslHandshake = (request: string): boolean =>
  request.startsWith('\0\x11\0', 4) && /(PLAIN|SCRAM-SHA-\d+|OAUTHBEARER|GSSAPI)$/.test(request);

export class Traffic {
  readonly deliveries = new Map<string, Delivery[]>();
  readonly uploads: Upload[] = [];
  /** The uploads from this time on were not kept. */
  uploadsEndAt = Number.POSITIVE_INFINITY;
  /** The open connections on which a node has responded. */
  readonly open = new Set<Connection>();
  /** In the time of the history; -1 for never. */
  readonly latest = { deliveryMs: -1, responseMs: -1, closeMs: -1 };
  /** Runs right after a message has been written to the program. */
  onDelivery: ((delivery: Delivery) => void) | undefined;
  readonly #messages: Messages;
  readonly #history: History;
  #uploadBytes = 0;
  #serial = 0;

  constructor(messages: Messages, history: History) {
    this.#messages = messages;
    this.#history = history;
  }

  follows(id: string): boolean {
    return this.#messages.sequenceOf(id) < FOLLOWED_MESSAGES_MAX;
  }

  arrivalsOf(id: string): Delivery[] {
    return (this.deliveries.get(id) ?? []).filter(({ hasArrived }) => hasArrived);
  }

  /** @param processOf is called once the node has responded. */
  observe(processOf: () => number | undefined): ConnectionObserver {
    const connection: Connection = {};
    const tails = { up: '', down: '' };
    let response = { at: Number.POSITIVE_INFINITY };
    return {
      bytes: (direction, bytes, hasArrived) => {
        const tail = tails[direction];
        const text = tail + bytes.toString('latin1');
        tails[direction] = text.slice(-OVERLAP_CHARS[direction]);
        connection.askedAtMs = direction === 'up' ? (connection.askedAtMs ?? this.#history.elapsedMs) : undefined;
        if (direction === 'up')
          return this.#uploaded({ text, overlap: tail.length, at: performance.now(), hasArrived, response });
        if (hasArrived) {
          if (!this.open.has(connection)) connection.process = processOf();
          this.open.add(connection);
          this.latest.responseMs = this.#history.elapsedMs;
          response.at = performance.now();
          response = { at: Number.POSITIVE_INFINITY };
        }
        for (const id of this.#messages.idsIn(text).slice(this.#messages.idsIn(tail).length))
          this.#delivered(id, connection, hasArrived);
      },
      closed: () => {
        connection.closedAtMs = this.#history.elapsedMs;
        this.latest.closeMs = connection.closedAtMs;
        this.open.delete(connection);
      },
    };
  }

  #uploaded(upload: Upload): void {
    if (this.#history.isWarmingUp && isSaslHandshake(upload.text.slice(upload.overlap)))
      this.#history.unfinished.add(
        "the program logs in with Kafka's SASL, but the nodes of a chaos run have no accounts; switch SASL off for the run",
      );
    this.#uploadBytes += upload.text.length + UPLOAD_OVERHEAD_BYTES;
    if (this.#uploadBytes <= UPLOAD_BYTES_MAX) this.uploads.push(upload);
    else this.uploadsEndAt = Math.min(this.uploadsEndAt, upload.at);
  }

  #delivered(id: string, connection: Connection, hasArrived: boolean): void {
    const delivery = { atMs: this.#history.elapsedMs, serial: this.#serial++, connection, hasArrived };
    const earlier = this.deliveries.get(id) ?? [];
    const last = earlier.at(-1);
    if (last?.connection === connection && delivery.atMs - last.atMs <= SAME_DELIVERY_MS) earlier.pop();
    if (earlier.length === DELIVERIES_MAX) earlier.splice(DELIVERIES_MAX / 2, 1);
    if (this.follows(id)) this.deliveries.set(id, [...earlier, delivery]);
    if (!hasArrived) return;
    this.latest.deliveryMs = delivery.atMs;
    this.onDelivery?.(delivery);
  }
}
