/** Stores what another broker delivers, in batches, and has it acknowledged afterwards and in order. */
import { MIB } from '../../../model/limits.ts';
import type { InboundMessage, SourceContext } from '../../kind.ts';
import type { Lifetime } from './lifetime.ts';

const WAITING_BYTES_MAX = 8 * MIB;
const MESSAGE_BYTES = 1_000;

export class Intake<Receipt> {
  readonly #context: SourceContext;
  readonly #lifetime: Lifetime;
  readonly #acknowledge: (receipts: readonly Receipt[]) => void;
  #messages: InboundMessage[] = [];
  #receipts: Receipt[] = [];
  #bytes = 0;
  #onRoom: (() => void)[] = [];
  #storing: Promise<void> | undefined;

  constructor(context: SourceContext, lifetime: Lifetime, acknowledge: (receipts: readonly Receipt[]) => void) {
    this.#context = context;
    this.#lifetime = lifetime;
    this.#acknowledge = acknowledge;
  }

  /** The caller should stop reading its socket. */
  get isFull(): boolean {
    return this.#bytes >= WAITING_BYTES_MAX;
  }

  /** A null message is only acknowledged. */
  add(message: InboundMessage | null, receipt: Receipt): void {
    if (this.#context.signal.aborted) return;
    if (message !== null) this.#messages.push(message);
    this.#receipts.push(receipt);
    this.#bytes += MESSAGE_BYTES + (message?.value?.length ?? 0);
    for (const header of Array.isArray(message?.headers) ? message.headers : [])
      this.#bytes += header.value?.length ?? 0;
    this.#storing ??= this.#store().catch((error) => this.#lifetime.end(error));
  }

  whenRoom(then: () => void): void {
    if (this.isFull) this.#onRoom.push(then);
    else then();
  }

  /** Stores and acknowledges what has been added, so that a clean stop repeats nothing. */
  async finish(): Promise<void> {
    await this.#storing;
  }

  async #store(): Promise<void> {
    await new Promise(setImmediate);
    while (this.#receipts.length > 0 && this.#lifetime.failure === undefined) {
      const [messages, receipts] = [this.#messages, this.#receipts];
      [this.#messages, this.#receipts, this.#bytes] = [[], [], 0];
      for (const then of this.#onRoom.splice(0)) then();
      if (messages.length > 0) await this.#context.deliver(messages);
      if (this.#lifetime.failure === undefined) this.#acknowledge(receipts);
    }
    this.#storing = undefined;
  }
}
