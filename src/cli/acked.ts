/**
 * The `pub --acked` file: one `partition TAB offset TAB value` line per acknowledged message. Lines are written
 * synchronously once per event loop turn, so a killed process loses at most the last turn's lines.
 */
import { closeSync, openSync, writeSync } from 'node:fs';
import type { Sent } from '../client/message.ts';
import { CommandError, EXIT, usage } from './exit.ts';
import { plain } from './record.ts';

const BUFFER_BYTES = 256 * 1024;
/** Enough for two safe integers and their separators. */
const PREFIX_BYTES_MAX = 64;
const LINE_FEED = 10;

export class AckedFile {
  readonly #path: string;
  readonly #descriptor: number;
  readonly #buffer = Buffer.allocUnsafe(BUFFER_BYTES);
  #used = 0;
  #scheduled = false;
  /** The first write error. Nothing is written after it. */
  #failure: unknown = null;

  constructor(path: string) {
    this.#path = path;
    try {
      this.#descriptor = openSync(path, 'w');
    } catch (error) {
      throw usage(`${path} cannot be written: ${error instanceof Error ? error.message : String(error)}`);
    }
  }

  get failed(): boolean {
    return this.#failure !== null;
  }

  /** @throws CommandError if a write failed, leaving the file incomplete. */
  check(): void {
    if (this.#failure === null) return;
    const why = this.#failure instanceof Error ? this.#failure.message : String(this.#failure);
    throw new CommandError(EXIT.failed, `${this.#path} is missing acknowledged messages: ${why}`);
  }

  /** Appends a line. A value that contains a line feed is written as JSON; other values are written unchanged. */
  add({ partition, offset }: Sent, value: Buffer): void {
    const shown = value.includes(LINE_FEED) ? Buffer.from(plain(value)) : value;
    const bytesMax = PREFIX_BYTES_MAX + shown.length + 1;
    if (this.#used + bytesMax > BUFFER_BYTES) this.#write();
    if (bytesMax > BUFFER_BYTES) {
      this.#writeAll(Buffer.concat([Buffer.from(`${partition}\t${offset}\t`), shown, Buffer.of(LINE_FEED)]));
      return;
    }
    this.#used += this.#buffer.write(`${partition}\t${offset}\t`, this.#used, 'latin1');
    this.#used += shown.copy(this.#buffer, this.#used);
    this.#used = this.#buffer.writeUInt8(LINE_FEED, this.#used);
    if (this.#scheduled) return;
    this.#scheduled = true;
    setImmediate(() => {
      this.#scheduled = false;
      this.#write();
    });
  }

  close(): void {
    this.#write();
    closeSync(this.#descriptor);
  }

  #write(): void {
    const bytes = this.#buffer.subarray(0, this.#used);
    this.#used = 0;
    if (bytes.length > 0) this.#writeAll(bytes);
  }

  /** Records errors instead of throwing, because it runs in callbacks that have no caller to catch them. */
  #writeAll(bytes: Buffer): void {
    if (this.failed) return;
    try {
      for (let from = 0; from < bytes.length; ) from += writeSync(this.#descriptor, bytes, from);
    } catch (error) {
      this.#failure = error;
    }
  }
}
