/**
 * Adapts the disk and network ports for actors. Each completion becomes a message, and each file, socket and pending
 * operation is tracked. If the actor has ended, the completion is dropped and anything it opened is closed.
 */
import { assert } from '../../src/base/assert.ts';
import type { ActorDisk, ActorNetwork, Message, Sent } from '../actor.ts';
import type {
  Disk,
  DiskEntry,
  DiskError,
  DiskFile,
  DiskSpace,
  Done,
  DoneWith,
  Listening,
  ListenOptions,
  OpenOptions,
  Ports,
  Socket,
  SocketHandlers,
} from '../ports.ts';
import type { ResourceTracker } from './resource-tracker.ts';

type ToMessage = (error: DiskError | null) => Message;
type ValueToMessage<T> = (error: DiskError | null, value: T | undefined) => Message;

/** The actor incarnation that started the I/O. */
export interface IoOwner {
  readonly resources: ResourceTracker;
  readonly ports: Ports;
  /** Enqueues the result of `make` on the reply lane. If `make` throws, the actor crashes. */
  complete(make: () => Message): void;
  /** Runs actor code from an I/O callback. If it throws, the actor crashes. */
  runGuarded(run: () => void): void;
  /** The same for a read, without a closure. */
  receiveData(handlers: SocketHandlers, chunk: Uint8Array): void;
  deliver(message: Message): Sent;
}

function done(owner: IoOwner, toMessage: ToMessage): Done {
  owner.resources.begin();
  return (error) => {
    if (owner.resources.finish()) owner.complete(() => toMessage(error));
  };
}

function doneWith<T>(owner: IoOwner, toMessage: ValueToMessage<T>): DoneWith<T> {
  owner.resources.begin();
  return (error, value) => {
    if (owner.resources.finish()) owner.complete(() => toMessage(error, value));
  };
}

export class TrackedDisk implements ActorDisk<Message> {
  readonly #owner: IoOwner;
  readonly #disk: Disk;

  constructor(owner: IoOwner) {
    this.#owner = owner;
    this.#disk = owner.ports.disk;
  }

  open(path: string, options: OpenOptions, toMessage: ValueToMessage<DiskFile>): void {
    const opened = doneWith(this.#owner, toMessage);
    this.#disk.open(path, options, (error, file) => {
      if (file !== undefined) this.#owner.resources.addFile(file);
      opened(error, file);
    });
  }

  close(file: DiskFile, toMessage: ToMessage): void {
    this.#owner.resources.removeFile(file);
    this.#disk.close(file, done(this.#owner, toMessage));
  }

  write(file: DiskFile, views: readonly Uint8Array[], position: number, toMessage: ToMessage): void {
    this.#disk.write(file, views, position, done(this.#owner, toMessage));
  }

  read(file: DiskFile, into: Uint8Array, position: number, toMessage: ValueToMessage<number>): void {
    this.#disk.read(file, into, position, doneWith(this.#owner, toMessage));
  }

  sync(file: DiskFile, toMessage: ToMessage): void {
    this.#disk.sync(file, done(this.#owner, toMessage));
  }

  size(file: DiskFile, toMessage: ValueToMessage<number>): void {
    this.#disk.size(file, doneWith(this.#owner, toMessage));
  }

  truncate(file: DiskFile, length: number, toMessage: ToMessage): void {
    this.#disk.truncate(file, length, done(this.#owner, toMessage));
  }

  makeFolder(path: string, toMessage: ToMessage): void {
    this.#disk.makeFolder(path, done(this.#owner, toMessage));
  }

  syncFolder(path: string, toMessage: ToMessage): void {
    this.#disk.syncFolder(path, done(this.#owner, toMessage));
  }

  rename(from: string, to: string, toMessage: ToMessage): void {
    this.#disk.rename(from, to, done(this.#owner, toMessage));
  }

  remove(path: string, toMessage: ToMessage): void {
    this.#disk.remove(path, done(this.#owner, toMessage));
  }

  list(path: string, toMessage: ValueToMessage<readonly DiskEntry[]>): void {
    this.#disk.list(path, doneWith(this.#owner, toMessage));
  }

  readAll(path: string, toMessage: ValueToMessage<Uint8Array>): void {
    this.#disk.readAll(path, doneWith(this.#owner, toMessage));
  }

  replace(path: string, bytes: Uint8Array, toMessage: ToMessage): void {
    this.#disk.replace(path, bytes, done(this.#owner, toMessage));
  }

  space(toMessage: ValueToMessage<DiskSpace>): void {
    this.#disk.space(doneWith(this.#owner, toMessage));
  }
}

/** Tracks which actor owns an accepted socket, and forwards socket events to that actor's handlers. */
class AcceptedSocket implements Required<SocketHandlers> {
  readonly socket: Socket;
  #owner: IoOwner;
  #handlers: SocketHandlers | null = null;
  /** The close reason, kept in case the socket closes before an actor attaches. */
  #closed: string | null = null;

  constructor(socket: Socket, owner: IoOwner) {
    this.socket = socket;
    this.#owner = owner;
    owner.resources.addSocket(socket);
  }

  takeOver(owner: IoOwner, handlers: SocketHandlers): void {
    assert(this.#handlers === null, 'the socket is already attached');
    this.#owner.resources.removeSocket(this.socket);
    this.#owner = owner;
    this.#handlers = handlers;
    const reason = this.#closed;
    if (reason === null) {
      owner.resources.addSocket(this.socket);
      this.socket.resume();
    } else owner.ports.clock.soon(() => this.#call(() => handlers.closed(reason)));
  }

  data(chunk: Uint8Array): void {
    const handlers = this.#handlers;
    // A socket without handlers was rejected, so its data is discarded.
    if (handlers !== null) this.#owner.receiveData(handlers, chunk);
  }

  progressed(): void {
    this.#call(() => this.#handlers?.progressed?.());
  }

  closed(reason: string): void {
    const handlers = this.#handlers;
    this.#closed = reason;
    if (handlers !== null) this.#call(() => handlers.closed(reason));
    this.#owner.resources.removeSocket(this.socket);
  }

  #call(run: () => void): void {
    if (!this.#owner.resources.ended) this.#owner.runGuarded(run);
  }
}

/** Actors pass bare sockets to each other; `attach` looks up their ownership state here. */
const accepted = new WeakMap<Socket, AcceptedSocket>();

export class TrackedNetwork implements ActorNetwork<Message> {
  readonly #owner: IoOwner;

  constructor(owner: IoOwner) {
    this.#owner = owner;
  }

  listen(
    options: ListenOptions,
    accept: (socket: Socket) => Message,
    toMessage: (error: string | null, listening: Listening | undefined) => Message,
  ): void {
    const owner = this.#owner;
    owner.resources.begin();
    owner.ports.network.listen(
      options,
      (socket) => this.#accept(socket, accept),
      (error, listening) => {
        if (listening !== undefined) owner.resources.addListening(listening);
        if (owner.resources.finish()) owner.complete(() => toMessage(error, listening));
      },
    );
  }

  /** Not tracked as an operation, because a restart must not wait for a host that does not answer. */
  connect(
    { host, port, tls }: Parameters<ActorNetwork<Message>['connect']>[0],
    toMessage: (error: string | null, socket: Socket | undefined) => Message,
  ): void {
    const owner = this.#owner;
    let known: AcceptedSocket | undefined;
    const connected = (error: string | null, socket?: Socket): void => {
      if (owner.resources.ended) {
        socket?.destroy();
        return;
      }
      if (socket !== undefined) {
        socket.pause();
        known = new AcceptedSocket(socket, owner);
        accepted.set(socket, known);
      }
      owner.complete(() => toMessage(error, socket));
    };
    const handlers: SocketHandlers = { data: (chunk) => known?.data(chunk), closed: (reason) => known?.closed(reason) };
    owner.ports.network.connect(host, port, handlers, connected, tls);
  }

  close(listening: Listening, toMessage: (error: null) => Message): void {
    const owner = this.#owner;
    owner.resources.removeListening(listening);
    owner.resources.begin();
    listening.close(() => {
      if (owner.resources.finish()) owner.complete(() => toMessage(null));
    });
  }

  attach(socket: Socket, handlers: SocketHandlers): void {
    const known = accepted.get(socket);
    assert(known !== undefined, 'attached to a socket that was not accepted');
    known.takeOver(this.#owner, handlers);
  }

  deliver(message: Message): Sent {
    return this.#owner.deliver(message);
  }

  write(socket: Socket, views: readonly Uint8Array[], toMessage: ToMessage): void {
    socket.write(views, done(this.#owner, toMessage));
  }

  #accept(socket: Socket, accept: (socket: Socket) => Message): SocketHandlers {
    const owner = this.#owner;
    socket.pause();
    if (owner.resources.ended) {
      socket.destroy();
      return refusedSocket;
    }
    const known = new AcceptedSocket(socket, owner);
    accepted.set(socket, known);
    owner.runGuarded(() => {
      if (owner.deliver(accept(socket)) === 'full') socket.destroy();
    });
    return known;
  }
}

/** Handlers for a connection that arrives while its listener is closing. */
const refusedSocket: SocketHandlers = { data() {}, closed() {} };
