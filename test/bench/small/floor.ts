/**
 * The floor for MQTT: the least that a durable server on Node has to do. It gathers the publishes of one turn into one
 * synchronous direct write, and then acknowledges and forwards them. It speaks just enough MQTT 3.1.1 for the load
 * generator, matches only exact names, and has no sessions, rights or recovery. Usage: floor.ts PORT FILE
 */
import { constants, openSync, write, writeFileSync } from 'node:fs';
import { createServer, type Socket } from 'node:net';
import { KIB, MIB } from '../../../src/model/limits.ts';

interface Publish {
  readonly from: Socket;
  readonly packet: Buffer;
  readonly name: string;
  /** Null at QoS 0. */
  readonly puback: Buffer | null;
}

/** TypeScript has these types only in its DOM library. */
declare const WebAssembly: { Memory: new (pages: { initial: number }) => { buffer: ArrayBuffer } };

const [CONNECT, PUBLISH, SUBSCRIBE, PINGREQ] = [1, 3, 8, 12];
const FILE_BYTES = 64 * MIB;
const BLOCK_BYTES = 4 * KIB;

class Log {
  readonly #file: number;
  /** WebAssembly's memory begins at a page, as a direct write requires. */
  readonly #memory = Buffer.from(new WebAssembly.Memory({ initial: 256 }).buffer);
  #position = 0;

  constructor(path: string) {
    writeFileSync(path, Buffer.alloc(FILE_BYTES), { flush: true });
    this.#file = openSync(path, constants.O_WRONLY | constants.O_DIRECT | constants.O_DSYNC);
  }

  append(group: readonly Publish[], then: () => void): void {
    let used = 0;
    for (const { packet } of group) used += packet.copy(this.#memory, used);
    const bytes = BLOCK_BYTES * Math.ceil(used / BLOCK_BYTES);
    const at = this.#position + bytes > FILE_BYTES ? 0 : this.#position;
    this.#position = at + bytes;
    write(this.#file, this.#memory, 0, bytes, at, (error) => {
      if (error !== null) throw error;
      then();
    });
  }
}

const log = new Log(process.argv[3] as string);
const subscribers = new Map<string, Set<Socket>>();
/** Null while no write is in progress or due. */
let gathered: Publish[] | null = null;

function commit(): void {
  const group = gathered as Publish[];
  gathered = [];
  log.append(group, () => {
    const output = new Map<Socket, Buffer[]>();
    const queue = (socket: Socket, bytes: Buffer): void => {
      const earlier = output.get(socket);
      if (earlier === undefined) output.set(socket, [bytes]);
      else earlier.push(bytes);
    };
    for (const { from, packet, name, puback } of group) {
      if (puback !== null) queue(from, puback);
      for (const subscriber of subscribers.get(name) ?? []) queue(subscriber, packet);
    }
    for (const [socket, all] of output) socket.write(all.length === 1 ? (all[0] as Buffer) : Buffer.concat(all));
    if (gathered?.length) setImmediate(commit);
    else gathered = null;
  });
}

const stringAt = (packet: Buffer, at: number): string =>
  packet.toString('latin1', at + 2, at + 2 + packet.readUInt16BE(at));

/** @param at where the fixed header ends. */
function handle(socket: Socket, packet: Buffer, at: number): void {
  const first = packet.readUInt8(0);
  if (first >> 4 === PUBLISH) {
    const name = stringAt(packet, at);
    const id = at + 2 + name.length;
    const puback = (first & 6) === 0 ? null : Buffer.from([0x40, 2, packet.readUInt8(id), packet.readUInt8(id + 1)]);
    if (gathered === null) setImmediate(commit);
    gathered ??= [];
    gathered.push({ from: socket, packet, name, puback });
  } else if (first >> 4 === SUBSCRIBE) {
    const name = stringAt(packet, at + 2);
    subscribers.set(name, (subscribers.get(name) ?? new Set<Socket>()).add(socket));
    socket.once('close', () => subscribers.get(name)?.delete(socket));
    socket.write(Buffer.from([0x90, 3, ...packet.subarray(at, at + 2), ...packet.subarray(-1)]));
  } else if (first >> 4 === CONNECT) socket.write(Buffer.from([0x20, 2, 0, 0]));
  else if (first >> 4 === PINGREQ) socket.write(Buffer.from([0xd0, 0]));
}

/** Handles the complete packets, and returns the number of their bytes. */
function parse(socket: Socket, input: Buffer): number {
  for (let start = 0; ; ) {
    let [at, length] = [start + 1, 0];
    for (let factor = 1, more = true; more; factor *= 128) {
      if (at >= input.length) return start;
      length += factor * (input.readUInt8(at) & 127);
      more = input.readUInt8(at++) > 127;
    }
    if (at + length > input.length) return start;
    handle(socket, input.subarray(start, at + length), at - start);
    start = at + length;
  }
}

createServer({ noDelay: true }, (socket) => {
  let unparsed: Buffer | null = null;
  socket.setMaxListeners(0).on('error', () => socket.destroy());
  socket.on('data', (chunk: Buffer) => {
    const input: Buffer = unparsed === null ? chunk : Buffer.concat([unparsed, chunk]);
    const used = parse(socket, input);
    unparsed = used < input.length ? input.subarray(used) : null;
  });
}).listen({ port: Number(process.argv[2]), host: '127.0.0.1', backlog: 4_096 });
