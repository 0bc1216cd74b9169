/** Applies the client quotas to one connection. */
import { type Task, wait } from '../messaging/task.ts';
import { ClientQuotas } from '../requests/quotas.ts';
import type { RequestContext } from '../requests/request-context.ts';

const ignore = (): void => undefined;

export class Throttle {
  /** Sends and request time beyond their quotas stop the connection's input for a while. */
  readonly #input: ClientQuotas;
  /** Reads only wait, so that the acknowledgements for earlier deliveries still arrive. */
  readonly #reads: ClientQuotas;
  #hasTimed = false;

  constructor(context: RequestContext) {
    this.#input = new ClientQuotas(context);
    this.#reads = new ClientQuotas({ ...context, mute: ignore });
  }

  get countsTime(): boolean {
    return this.#input.limits.request !== null;
  }

  get readBytesMax(): number {
    return this.#reads.fetchBytesMax;
  }

  timed(run: () => void): void {
    this.#hasTimed = true;
    this.#input.timed(run);
  }

  afterTurn(): void {
    if (this.#hasTimed) this.#input.settle(ignore);
    this.#hasTimed = false;
  }

  received(bytes: number): void {
    if (this.#input.limits.produce !== null) this.#input.charge('produce', bytes, ignore);
  }

  delivered(bytes: number): void {
    if (this.#reads.limits.fetch !== null) this.#reads.chargeFetched(bytes);
  }

  /** The time in ms for which the client must not be given messages. */
  *readDelay(): Task<number> {
    return this.#reads.limits.fetch === null ? 0 : yield* wait<number>((then) => this.#reads.charge('fetch', 0, then));
  }
}
