/**
 * RPC from the main thread to a shard, and the only comlink import. At about 70 µs per call, it is for control only.
 */
import type { MessagePort, Worker } from 'node:worker_threads';
import { type Endpoint, expose, wrap } from 'comlink';
import type { ShardControl } from './shard-host.ts';

/** Serves control calls in the worker. */
export function exposeControl(control: ShardControl, port: MessagePort): void {
  expose(control, endpoint(port));
}

/** Returns the main thread's proxy. A call never settles if the worker exits, so race it with the exit. */
export function controlOf(worker: Worker): ShardControl {
  return wrap<ShardControl>(endpoint(worker));
}

type Listener =
  | ((event: { readonly data: unknown }) => void)
  | { handleEvent(event: { readonly data: unknown }): void };

/** Adapts a Node message port to comlink's browser-style interface. */
function endpoint(port: MessagePort | Worker): Endpoint {
  const listeners = new Map<unknown, (data: unknown) => void>();
  return {
    postMessage: (message: unknown, transfer?: []) => port.postMessage(message, transfer ?? []),
    addEventListener(_type: string, listener: Listener) {
      const onMessage = (data: unknown): void => {
        if (typeof listener === 'function') listener({ data });
        else listener.handleEvent({ data });
      };
      listeners.set(listener, onMessage);
      port.on('message', onMessage);
    },
    removeEventListener(_type: string, listener: Listener) {
      const onMessage = listeners.get(listener);
      if (onMessage !== undefined) port.off('message', onMessage);
      listeners.delete(listener);
    },
  };
}
