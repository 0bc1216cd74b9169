/**
 * A simulated misbehaving client: garbage, truncated frames, false lengths and corrupt batches. Its records are not
 * registered with the checker, so reading one is a violation.
 */

import type { Network, Socket } from '../../runtime/ports.ts';
import type { SeededRandom } from '../../runtime/simulated/random.ts';
import type { World } from '../../runtime/simulated/world.ts';
import { fieldsCodec } from '../../runtime/transport/envelope.ts';
import { MIB } from '../../src/model/limits.ts';
import { encodeHello, encodeRequest } from '../../src/protocols/native/codec.ts';
import { HEADER_BYTES } from '../../src/protocols/native/frame.ts';
import type { Request } from '../../src/requests/request.ts';
import { HOST, PORT } from './address.ts';
import type { Checker, PartitionHistory } from './checker.ts';
import { batchOf } from './workload.ts';

const CONNECTIONS_MAX = 20;
/** Offset of the batch's magic byte. Earlier bytes are not checksummed, and the broker overwrites most of them. */
const COVERED_FROM = 16;
const FETCHES = 50;

export class Hostile {
  readonly #random: SeededRandom;
  readonly #checker: Checker;
  readonly #mark: (what: string) => void;
  readonly #network: Network;
  #open: Socket[] = [];
  readonly #behaviours: Readonly<Record<string, (socket: Socket) => void>> = {
    garbage: (socket) => this.#send(socket, this.#random.bytes(1 + this.#random.below(3_000))),
    'garbage in a frame': (socket) => this.#send(socket, this.#frame(this.#random.bytes(this.#random.below(3_000)))),
    'false length': (socket) => this.#sendFalseLength(socket),
    'half a frame': (socket) => {
      const whole = joined(encodeRequest(fieldsCodec, 1, this.#produce(null)));
      this.#send(socket, whole.subarray(0, this.#random.below(whole.length)));
    },
    'corrupt batch': (socket) => {
      for (let count = 1 + this.#random.below(5); count > 0; count--)
        this.#send(socket, joined(encodeRequest(fieldsCodec, count, this.#produce(this.#random.below(8)))));
    },
    'repeated hello': (socket) => {
      for (let count = this.#random.below(20); count > 0; count--) this.#sendHello(socket);
    },
    'never reads': (socket) => {
      socket.pause();
      for (let count = 0; count < FETCHES; count++)
        this.#send(socket, joined(encodeRequest(fieldsCodec, count, this.#fetch())));
    },
    'unknown call': (socket) => {
      const frame = joined(encodeRequest(fieldsCodec, 1, { call: 'topics' }));
      frame[5] = this.#random.below(256);
      frame[4] = this.#random.below(3);
      this.#send(socket, frame);
    },
  };

  constructor(world: World, checker: Checker, mark: (what: string) => void) {
    this.#random = world.random.fork();
    this.#checker = checker;
    this.#mark = mark;
    this.#network = world.internet.host('hostile');
  }

  /** Opens a few connections, each with one random misbehaviour. */
  act(): void {
    for (let count = 1 + this.#random.below(10); count > 0; count--) this.#connect();
  }

  /** Closes all connections. */
  rest(): void {
    for (const socket of this.#open.splice(0)) socket.destroy();
  }

  #connect(): void {
    if (this.#open.length >= CONNECTIONS_MAX) this.#open.shift()?.destroy();
    const names = Object.keys(this.#behaviours);
    const name = names[this.#random.below(names.length)] as string;
    const [sendsHello, closesEarly] = [this.#random.chance(0.7), this.#random.chance(0.3)];
    const handlers = { data: () => {}, closed: () => {} };
    this.#network.connect(HOST, PORT, handlers, (_error, socket) => {
      if (socket === undefined) return;
      this.#mark(`hostile: ${name}`);
      this.#open.push(socket);
      if (sendsHello) this.#sendHello(socket);
      this.#behaviours[name]?.(socket);
      if (closesEarly) socket.destroy();
    });
  }

  #sendHello(socket: Socket): void {
    this.#send(socket, joined(encodeHello(fieldsCodec, 0, { versions: [1], client: 'hostile', features: [] })));
  }

  #send(socket: Socket, bytes: Uint8Array): void {
    socket.write([bytes], () => {});
  }

  /** Wraps an arbitrary body in a valid frame header. */
  #frame(body: Uint8Array): Uint8Array {
    const bytes = new Uint8Array(HEADER_BYTES + body.length);
    const view = new DataView(bytes.buffer);
    view.setUint32(0, bytes.length - 4);
    bytes[4] = 1;
    bytes[5] = this.#random.below(32);
    view.setUint32(12, this.#random.below(body.length + 1));
    bytes.set(body, HEADER_BYTES);
    return bytes;
  }

  #sendFalseLength(socket: Socket): void {
    const bytes = this.#frame(this.#random.bytes(this.#random.below(300)));
    const lengths = [0, 1, 11, this.#random.below(1_000), MIB, 16 * MIB - 4, 2 ** 31 - 1, 2 ** 31, 2 ** 32 - 1];
    const view = new DataView(bytes.buffer);
    view.setUint32(this.#random.chance(0.7) ? 0 : 12, lengths[this.#random.below(lengths.length)] as number);
    this.#send(socket, bytes);
  }

  /** @param flips number of extra bits to corrupt; null for a valid batch. */
  #produce(flips: number | null): Request {
    const { topic, partition } = this.#partition();
    const batch = batchOf([`hostile ~${this.#random.below(2_000)}`], 1);
    const bits = new Set<number>();
    // Flip at least one bit, and none twice.
    for (let count = 0; flips !== null && count <= flips; count++)
      bits.add(8 * COVERED_FROM + this.#random.below(8 * (batch.length - COVERED_FROM)));
    for (const bit of bits) batch[bit >> 3] = (batch[bit >> 3] as number) ^ (1 << (bit & 7));
    return { call: 'produce', acks: 'leader', timeoutMs: 1_000, parts: [{ topic: topic.id, partition, batch }] };
  }

  #fetch(): Request {
    const { topic, partition } = this.#partition();
    const add = [{ topic: topic.id, partition, offset: 0 as never, bytesMax: MIB }];
    return { call: 'fetch', session: 0, add, drop: [], bytesMin: 1, bytesMax: MIB, waitMs: 0 };
  }

  #partition(): PartitionHistory {
    const { places } = this.#checker;
    return places[this.#random.below(places.length)] as PartitionHistory;
  }
}

function joined(views: readonly Uint8Array[]): Uint8Array {
  const bytes = new Uint8Array(views.reduce((sum, view) => sum + view.length, 0));
  let at = 0;
  for (const view of views) {
    bytes.set(view, at);
    at += view.length;
  }
  return bytes;
}
