/** Stores what another broker delivers, in batches, and has it acknowledged afterwards and in order. */
import { MIB } from '../../../model/limits.ts';
import type { InboundMessage, SourceContext } from '../../kind.ts';
import type { Lifetime } from './lifetime.ts';

const WAITING_BYTES_MAX = 8 * MIB;
const MESSAGE_BYTES = 1_000;
const MESSAGE_BYTES_MAX = 16 * MIB;
const HEADER_BYTES = 100;

/** A larger message is not even read into memory. One that only its topic refuses may still be made smaller by `map`. */
export const messageBytesMax = async ({ direct }: SourceContext, topic: string): Promise<number> =>
  Math.max(MESSAGE_BYTES_MAX, (await direct.broker.topic(topic)).settings.batchBytesMax);

/** `unstored` are those of the receipts whose messages must wait at the other broker, because the first is too large. */
type Acknowledge<Receipt> = (receipts: readonly Receipt[], unstored: readonly Receipt[]) => void;

export class Intake<Receipt> {
  readonly #context: SourceContext;
  readonly #lifetime: Lifetime;
  readonly #acknowledge: Acknowledge<Receipt>;
  #messages = new Map<InboundMessage, Receipt>();
  #receipts: Receipt[] = [];
  #bytes = 0;
  #onRoom: (() => void)[] = [];
  #storing: Promise<void> | undefined;
  isClosed = false;

  constructor(context: SourceContext, lifetime: Lifetime, acknowledge: Acknowledge<Receipt>) {
    this.#context = context;
    this.#lifetime = lifetime;
    this.#acknowledge = acknowledge;
  }

  /** The caller should stop reading its socket. */
  get isFull(): boolean {
    return this.#bytes >= WAITING_BYTES_MAX;
  }

  /** Stores and acknowledges no further message, so that the other broker keeps them. */
  close(): void {
    this.isClosed = true;
    [this.#messages, this.#receipts, this.#bytes] = [new Map(), [], 0];
    for (const then of this.#onRoom.splice(0)) then();
  }

  /** A null message is only acknowledged, and counts as filtered. */
  add(message: InboundMessage | null, receipt: Receipt): void {
    if (this.isClosed || this.#context.signal.aborted) return;
    if (message !== null) this.#messages.set(message, receipt);
    this.#receipts.push(receipt);
    this.#bytes += MESSAGE_BYTES + (message?.value?.length ?? 0);
    for (const header of Array.isArray(message?.headers) ? message.headers : [])
      this.#bytes += HEADER_BYTES + header.key.length + (header.value?.length ?? 0);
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
      [this.#messages, this.#receipts, this.#bytes] = [new Map(), [], 0];
      for (const then of this.#onRoom.splice(0)) then();
      const unstored = await this.#context.deliver([...messages.keys()]);
      this.#context.count('filtered', receipts.length - messages.size);
      if (this.#lifetime.failure === undefined)
        this.#acknowledge(
          receipts,
          unstored.map((message) => messages.get(message) as Receipt),
        );
    }
    this.#storing = undefined;
  }
}
