/**
 * undici's connection pool for one server. It imports single modules, because undici's index replaces the dispatcher of
 * the program's own `fetch`, and costs twice the memory. That is why package.json pins the minor version.
 */
import type { Socket } from 'node:net';
import type { Dispatcher } from 'undici';
import request from 'undici/lib/api/api-request.js';
import Client from 'undici/lib/dispatcher/client.js';
import UndiciPool from 'undici/lib/dispatcher/pool.js';

/** Those of the request that needs the connection. undici itself ignores them until it is connected. */
export type Limits = { readonly bodyTimeout: number; readonly signal: AbortSignal | undefined };
type Connect = (limits: Limits) => Promise<Socket>;

/** Carries one request at a time, and reconnects when it has to. */
class Connection extends Client {
  #limits!: Limits;

  constructor(origin: URL, options: Client.Options, connect: Connect) {
    super(origin, {
      ...options,
      connect: (_, done) =>
        connect(this.#limits).then(
          (socket) => done(null, socket),
          (error) => done(error, null),
        ),
    });
  }

  override dispatch(options: Dispatcher.DispatchOptions & Limits, handler: Dispatcher.DispatchHandler): boolean {
    this.#limits = { bodyTimeout: options.bodyTimeout, signal: options.signal };
    return super.dispatch(options, handler);
  }
}

export class Pool extends UndiciPool {
  override request = request;

  constructor(origin: string, options: UndiciPool.Options, connect: Connect) {
    super(origin, { ...options, factory: (url, given) => new Connection(url, given, connect) });
    // This listener makes the pool forget a connection that has failed, which would then escape the limit and `destroy`.
    this.removeAllListeners('connectionError');
  }
}
