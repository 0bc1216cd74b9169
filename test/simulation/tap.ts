/**
 * Intercepts a simulated node's actor messages, disk calls and socket writes, to feed the digest and provide fault
 * injection hooks. Also checks that a buffer is not modified while it is being written.
 */
import type { Actor, Address, Context, Kind, Message, Tree } from '../../runtime/actor.ts';
import type { Disk, Done, Listening, ListenOptions, Network, Socket, SocketHandlers } from '../../runtime/ports.ts';
import { BLOCK_BYTES } from '../../src/model/limits.ts';
import { checksumOf, type Digest } from './digest.ts';

export type Effect = 'write' | 'sync' | 'rename' | 'replace' | 'remove' | 'truncate' | 'makeFolder' | 'syncFolder';

export interface TapEvents {
  /** Called before each mutating disk operation. */
  effect(operation: Effect, path: string): void;
  /** Called before each message is delivered. Throwing crashes the actor. */
  message(actor: string, message: Message): void;
  /** Called when two writes to one file overlap in time. */
  beside(path: string): void;
  /** Returns the number of blocks by which to misdirect a write, normally 0. */
  misdirection(path: string): number;
  /** Reports a violation of the disk or socket contract. */
  broken(what: string): void;
}

export class Tap {
  readonly digest: Digest;
  readonly #events: TapEvents;

  constructor(digest: Digest, events: TapEvents) {
    this.digest = digest;
    this.#events = events;
  }

  tree(tree: Tree): Tree {
    return Object.fromEntries(Object.entries(tree).map(([name, kind]) => [name, this.#kind(kind)]));
  }

  #kind(kind: Kind): Kind {
    const make = (context: Context<never>, key: string, init: unknown): Actor<never> =>
      this.#actor(context, kind.make(context, key, init));
    return kind.children === undefined ? { ...kind, make } : { ...kind, make, children: this.tree(kind.children) };
  }

  #actor(context: Context<never>, actor: Actor<never>): Actor<never> {
    const { digest } = this;
    const { name, incarnation } = context.self;
    const note = (message: Message, from: Address): void => {
      digest.text(name);
      digest.number(incarnation);
      digest.text(from.name);
      digest.value(message);
      this.#events.message(name, message);
    };
    const takeCall = (message: Message, from: Address): boolean => {
      note(message, from);
      return (actor as Required<Actor>).takeCall(message, from);
    };
    const tapped: Actor = {
      receive: (message: Message, from: Address) => {
        note(message, from);
        (actor as Actor).receive(message, from);
      },
      ...(actor.takeCall && { takeCall }),
      ...(actor.callTypes && { callTypes: actor.callTypes }),
      afterTurn: () => actor.afterTurn?.(),
      checkInvariants: () => actor.checkInvariants?.(),
      inspect: () => actor.inspect?.(),
      stopped: () => actor.stopped?.(),
    };
    return tapped as Actor<never>;
  }

  disk(disk: Disk): Disk {
    const events = this.#events;
    const tapped = Object.create(disk) as Disk;
    tapped.sync = (file, done) => {
      this.#effect('sync', file.path);
      disk.sync(file, done);
    };
    tapped.rename = (from, to, done) => {
      this.#effect('rename', from);
      this.digest.text(to);
      disk.rename(from, to, done);
    };
    tapped.replace = (path, bytes, done) => {
      this.#effect('replace', path);
      this.digest.bytes(bytes);
      const gap = events.misdirection(path) * BLOCK_BYTES;
      const written = gap === 0 ? bytes : new Uint8Array(gap + bytes.length);
      if (gap > 0) written.set(bytes, gap);
      disk.replace(path, written, done);
    };
    tapped.remove = (path, done) => {
      this.#effect('remove', path);
      disk.remove(path, done);
    };
    tapped.truncate = (file, length, done) => {
      this.#effect('truncate', file.path);
      this.digest.number(length);
      disk.truncate(file, length, done);
    };
    tapped.makeFolder = (path, done) => {
      this.#effect('makeFolder', path);
      disk.makeFolder(path, done);
    };
    tapped.syncFolder = (path, done) => {
      this.#effect('syncFolder', path);
      disk.syncFolder(path, done);
    };
    this.#writes(tapped, disk);
    this.#reads(tapped, disk);
    return tapped;
  }

  #writes(tapped: Disk, disk: Disk): void {
    const events = this.#events;
    const writes = new Map<string, number>();
    tapped.write = (file, views, position, response) => {
      this.#effect('write', file.path);
      const others = writes.get(file.path) ?? 0;
      if (others > 0) events.beside(file.path);
      writes.set(file.path, others + 1);
      const done: Done = (error) => {
        writes.set(file.path, (writes.get(file.path) ?? 1) - 1);
        response(error);
      };
      this.digest.number(position);
      // Appends may fill a segment's partial last block during the write; that block is written again later.
      const mutableTailBytes = file.path.endsWith('.log') ? BLOCK_BYTES : 0;
      const misdirection = events.misdirection(file.path) * BLOCK_BYTES;
      disk.write(
        file,
        views,
        position + misdirection,
        this.#unchanged(views, `a write to ${file.path} at ${position}`, mutableTailBytes, done),
      );
    };
  }

  /** Adds the bytes that are read to the digest. */
  #reads(tapped: Disk, disk: Disk): void {
    tapped.read = (file, into, position, done) => {
      disk.read(file, into, position, (error, count) => {
        this.digest.bytes(into.subarray(0, count ?? 0));
        done(error, count);
      });
    };
    tapped.readAll = (path, done) => {
      disk.readAll(path, (error, bytes) => {
        if (bytes !== undefined) this.digest.bytes(bytes);
        done(error, bytes);
      });
    };
  }

  #effect(operation: Effect, path: string): void {
    this.#events.effect(operation, path);
    this.digest.text(operation);
    this.digest.text(path);
  }

  network(network: Network): Network {
    return {
      listen: (
        options: ListenOptions,
        accept: (socket: Socket) => SocketHandlers,
        done: (error: string | null, listening?: Listening) => void,
      ) => network.listen(options, (socket) => accept(this.#socket(socket)), done),
      connect: network.connect.bind(network),
    };
  }

  #socket(socket: Socket): Socket {
    return {
      remote: socket.remote,
      local: socket.local,
      write: (views, done) => socket.write(views, this.#unchanged(views, `a response to ${socket.remote}`, 0, done)),
      pause: () => socket.pause(),
      resume: () => socket.resume(),
      end: () => socket.end(),
      destroy: () => socket.destroy(),
    };
  }

  /** Hashes the buffers and checks on completion that they are unchanged, apart from a mutable tail. */
  #unchanged(views: readonly Uint8Array[], what: string, mutableTailBytes: number, done: Done): Done {
    this.digest.number(checksumOf(views));
    const last = views.at(-1) as Uint8Array;
    const checked = [...views.slice(0, -1), last.subarray(0, Math.max(0, last.length - mutableTailBytes))];
    const before = checksumOf(checked);
    return (error) => {
      if (checksumOf(checked) !== before) this.#events.broken(`the bytes of ${what} changed before it was done`);
      done(error);
    };
  }
}
