/**
 * RPC from the main thread to a shard, and the only comlink import. At about 70 µs per call, it is for control only.
 */
import type { MessagePort, Worker } from 'node:worker_threads';
import { type Endpoint, expose, transfer, wrap } from 'comlink';
import type { Message } from '../actor.ts';
import type { ShardControl } from './shard-host.ts';

/** Serves control calls in the worker. */
export function exposeControl(control: ShardControl, port: MessagePort): void {
  const ask = control.ask.bind(control);
  control.ask = (...call) => ask(...call).then(moving);
  expose(control, endpoint(port));
}

/** The bridge gives the bytes of a response a buffer of their own, which can move to the main thread without a copy. */
const moving = (response: Message): Message =>
  response.bytes ? transfer(response, [response.bytes.buffer as ArrayBuffer]) : response;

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
