/** The send loop of `pub`: applies backpressure, and stops at or skips the lines that cannot be sent. */
import { messageBytes } from '../client/message.ts';
import type { Producer } from '../client/producer/producer.ts';
import { abortable } from '../client/wait.ts';
import { BATCH_HEADER_BYTES } from '../records/batch.ts';
import type { CommandContext } from './command.ts';
import { CommandError, EXIT, usage } from './exit.ts';
import type { InputMessage, LineParser } from './input.ts';
import { LINE_BYTES_MAX, type Line } from './lines.ts';
import type { Tally } from './tally.ts';

/** Lines arrive in lists, so that a chunk of input costs one `await` rather than one per line. */
export type Input = Iterable<readonly Line[]> | AsyncIterable<readonly Line[]>;

export interface PublisherOptions {
  readonly topic: string;
  readonly parse: LineParser;
  readonly repeat: number;
  readonly skipInvalid: boolean;
  readonly raw: boolean;
  /** What error messages call an item of the input. */
  readonly unit: 'line' | 'message';
}

/** Input is read only this far ahead of the link, so that messages do not use up their timeout while they wait. */
const AHEAD_MS = 10_000;
const AHEAD_BYTES_MIN = 256 * 1024;
const AHEAD_GROWTH_MAX = 16;

export class Publisher {
  readonly #context: CommandContext;
  readonly #producer: Producer;
  readonly #tally: Tally;
  readonly #options: PublisherOptions;
  #lineNumber = 0;
  #aheadBytes = 0;
  #aheadBytesMax = AHEAD_BYTES_MIN;
  #partitions = Number.POSITIVE_INFINITY;
  /** Larger messages may exceed the topic's limit, so their outcome is awaited before the next line is sent. */
  #safeBytes = Number.POSITIVE_INFINITY;

  constructor(context: CommandContext, producer: Producer, tally: Tally, options: PublisherOptions) {
    this.#context = context;
    this.#producer = producer;
    this.#tally = tally;
    this.#options = options;
  }

  /**
   * Sends the input. If it has to stop early it returns the reason instead of throwing, because the messages already sent
   * must still be flushed and counted.
   */
  async run(input: Input): Promise<CommandError | null> {
    try {
      for await (const lines of input) {
        if (this.#lineNumber === 0 && lines.length > 0) await this.#loadLimits();
        if (!(await this.#sendLines(lines))) break;
      }
    } catch (error) {
      if (error instanceof CommandError) return error;
      if (!this.#context.signal.aborted) throw error;
    }
    return null;
  }

  async #loadLimits(): Promise<void> {
    // If the lookup fails, the producer retries it and reports the error for each message.
    const topic = await this.#producer.topic(this.#options.topic, { signal: this.#context.signal }).catch(() => null);
    if (topic === null) return;
    this.#partitions = topic.partitions.length;
    // Incompressible data grows slightly when compressed; leave the same headroom as the producer does.
    this.#safeBytes = (topic.settings.batchBytesMax * 7) / 8 - BATCH_HEADER_BYTES;
  }

  /** Returns false after a failure that every later message would meet too. */
  async #sendLines(lines: readonly Line[]): Promise<boolean> {
    const { signal } = this.#context;
    for (const line of lines) {
      this.#lineNumber += 1;
      if (this.#lineNumber === 1) this.#checkLineEnding(line);
      const message = this.#parse(line);
      if (message === null) continue;
      const bytes = messageBytes(message);
      for (let copy = 0; copy < this.#options.repeat; copy++) {
        if (this.#aheadBytes >= this.#aheadBytesMax) await this.#catchUp();
        this.#aheadBytes += bytes;
        if (this.#producer.full) await this.#producer.writable({ signal });
        signal.throwIfAborted();
        if (this.#tally.hasFatalError) {
          this.#tally.stoppedAt = this.#location();
          return false;
        }
        if (bytes <= this.#safeBytes) this.#tally.send(this.#producer, message);
        else await this.#sendLarge(message);
      }
    }
    return true;
  }

  async #catchUp(): Promise<void> {
    const startedMs = performance.now();
    await this.#producer.flush({ signal: this.#context.signal });
    const growth = Math.min(AHEAD_GROWTH_MAX, AHEAD_MS / (performance.now() - startedMs));
    this.#aheadBytesMax = Math.max(AHEAD_BYTES_MIN, this.#aheadBytes * growth);
    this.#aheadBytes = 0;
  }

  async #sendLarge(message: InputMessage): Promise<void> {
    // Flush first, so that a size error can only belong to this message.
    await this.#producer.flush({ signal: this.#context.signal });
    const error = await abortable(this.#tally.sendLarge(this.#producer, message), this.#context.signal);
    if (error === null) return;
    const hint = `Raise the limit with "callboard topic alter ${message.topic} --set batchBytesMax=SIZE".`;
    this.#reject(new CommandError(EXIT.refused, `${error.code}: ${error.message}`, hint, { code: error.code }));
  }

  /** A file with CR-only line endings would silently become one message. Splitting at CR instead would break other data. */
  #checkLineEnding(first: Line): void {
    if (this.#options.raw || this.#options.unit !== 'line' || !first?.includes('\r')) return;
    this.#context.console.errors.write(
      'callboard: line 1 contains a carriage return; only LF or CRLF ends a line (--raw hides this warning)\n',
    );
  }

  #parse(line: Line): InputMessage | null {
    try {
      if (line === null) throw usage(`the line is longer than ${LINE_BYTES_MAX} bytes`);
      return this.#options.parse(line, this.#partitions);
    } catch (error) {
      if (!(error instanceof CommandError)) throw error;
      this.#reject(error);
      return null;
    }
  }

  /** Reports the current line as skipped, or throws to stop at it. */
  #reject({ exitCode, message, hint = '', origin }: CommandError): void {
    const { skipInvalid, unit } = this.#options;
    this.#tally.reject(skipInvalid);
    if (!skipInvalid) {
      const advice = `Nothing after it was sent. Use --skip-invalid to skip such ${unit}s. ${hint}`;
      throw new CommandError(exitCode, `stopped at ${this.#location()}: ${message}`, advice.trim(), origin);
    }
    this.#context.console.errors.write(`callboard: skipped ${this.#location()}: ${message}\n`);
  }

  #location(): string {
    return `${this.#options.unit} ${this.#lineNumber}`;
  }
}
