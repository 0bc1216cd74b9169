/** Carries a shard's calls to a service on the main thread. The channel has a name, so it outlasts the shard's thread. */
import { BroadcastChannel } from 'node:worker_threads';
import type { Result } from '../../src/model/faults.ts';

export function openChannel<T>(name: string, receive: (message: T) => void): BroadcastChannel {
  const channel = new BroadcastChannel(name);
  channel.onmessage = (event) => receive((event as { data: T }).data);
  channel.unref();
  return channel;
}

/** Answers the calls of one shard and its replacements. Returns a function that stops doing so. */
export function serveCalls<Call>(name: string, handle: (call: Call) => Promise<Result<unknown>>): () => void {
  let closed = false;
  const channel = openChannel<{ id: string; call: Call }>(name, async ({ id, call }) => {
    const result = await handle(call);
    if (!closed) channel.postMessage({ id, result });
  });
  return () => {
    if (closed) return;
    closed = true;
    channel.postMessage(null);
    channel.close();
  };
}

/** The shard's end. Its user limits the number of pending calls. */
export class CallChannel<Call> {
  readonly #channel: BroadcastChannel;
  readonly #pending = new Map<string, (result: Result<never>) => void>();

  constructor(name: string) {
    this.#channel = openChannel<{ id: string; result: Result<never> } | null>(name, (response) => {
      if (response === null) return this.#channel.close();
      this.#pending.get(response.id)?.(response.result);
      this.#pending.delete(response.id);
    });
  }

  get pendingCalls(): number {
    return this.#pending.size;
  }

  call<T>(call: Call, done: (result: Result<T>) => void): void {
    // Random, so that a replacement shard cannot mistake a late response for its own.
    const id = crypto.randomUUID();
    this.#channel.postMessage({ id, call });
    this.#pending.set(id, done);
  }
}
