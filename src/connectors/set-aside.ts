/**
 * An operator's request to make the message that blocks a partition a dead letter. The request and its result pass
 * between the host and the writer through the connector's state, so it does not matter which node has the partition.
 */
import type { PluginState } from '../plugins/index.ts';

export interface SetAsideRequest {
  /** In the broker's time. The host stops waiting soon afterwards. */
  readonly until: number;
  /** Written once the message is a dead letter. */
  readonly result?: { readonly offset: number; readonly error: string };
}

/** @param place such as `orders/3`. */
export const setAsideKey = (place: string): string => `setAside/${place}`;

/** One writer's view of the request for its partition. */
export class SetAside {
  readonly #state: PluginState;
  readonly #key: string;
  readonly #until: number;
  #result: SetAsideRequest['result'];
  #isReported = false;

  static async load(state: PluginState, place: string): Promise<SetAside> {
    const request = await state.get<SetAsideRequest>(setAsideKey(place));
    return new SetAside(state, setAsideKey(place), request === undefined || request.result ? 0 : request.until);
  }

  constructor(state: PluginState, key: string, until: number) {
    this.#state = state;
    this.#key = key;
    this.#until = until;
  }

  isWanted(now: number): boolean {
    return this.#result === undefined && now < this.#until;
  }

  found(offset: number, error: string): void {
    this.#result = { offset, error };
  }

  /** Call when the write that found the message has succeeded. */
  async report(): Promise<void> {
    const result = this.#result;
    if (result === undefined || this.#isReported) return;
    this.#isReported = true;
    await this.#state.update<SetAsideRequest | undefined>(this.#key, (request) => request && { ...request, result });
  }
}
