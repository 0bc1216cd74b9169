/** A client's TCP connection to a simulated node. A crashed node leaves it half-open, so every wait has a timeout. */
import type { Socket } from '../../../runtime/ports.ts';
import type { Task } from '../../../src/testing/simulation/cluster.ts';
import type { Run } from './run.ts';

const RESPONSE_MS_MAX = 3_000;

/** Handles the frame at the start of the input. Returns its size, or 0 if it is incomplete. */
type ReadFrame = (input: Buffer) => number;

export class Connection {
  open = true;
  readonly host: string;
  readonly #run: Run;
  readonly #waiting = new Set<() => void>();
  readonly #unsent: Uint8Array[] = [];
  #socket: Socket | null = null;

  /** @param host default: a random node. */
  constructor(run: Run, port: number, readFrame: ReadFrame, host = run.pickNode().name) {
    this.#run = run;
    this.host = host;
    let input: Buffer = Buffer.alloc(0);
    const data = (chunk: Uint8Array): void => {
      input = Buffer.concat([input, chunk]);
      for (let size = 1; size > 0 && input.length > 0 && this.open; input = input.subarray(size))
        size = readFrame(input);
      this.#wake();
    };
    run.network.connect(host, port, { data, closed: () => this.close() }, (_error, socket) => {
      this.#socket = socket ?? null;
      if (socket === undefined || !this.open) this.close();
      else if (this.#unsent.length > 0) socket.write(this.#unsent.splice(0), () => undefined);
    });
  }

  send(bytes: Uint8Array): void {
    if (!this.open) return;
    if (this.#socket === null) this.#unsent.push(new Uint8Array(bytes));
    else this.#socket.write([new Uint8Array(bytes)], () => undefined);
  }

  close(): void {
    this.open = false;
    this.#socket?.destroy();
    this.#socket = null;
    this.#wake();
  }

  /** Waits until received frames make the condition true, the connection closes, or the time is up. */
  *wait(condition: () => boolean, timeoutMs: number): Task<boolean> {
    const { clock } = this.#run.cluster.world;
    yield (resume) => {
      const finish = (): void => {
        timer.cancel();
        this.#waiting.delete(poll);
        clock.soon(resume);
      };
      const poll = (): void => void ((condition() || !this.open) && finish());
      const timer = clock.after(timeoutMs, finish);
      this.#waiting.add(poll);
      poll();
    };
    return condition();
  }

  /** Like {@link wait}, but gives the connection up if the condition stays false. */
  *expect(condition: () => boolean, timeoutMs = RESPONSE_MS_MAX): Task<boolean> {
    if (yield* this.wait(condition, timeoutMs)) return true;
    this.close();
    return false;
  }

  #wake(): void {
    for (const poll of [...this.#waiting]) poll();
  }
}

/** Reads frames that start with their remaining length in four bytes. */
export const lengthPrefixed =
  (handle: (frame: Buffer) => void): ReadFrame =>
  (input) => {
    const size = input.length < 4 ? Number.POSITIVE_INFINITY : 4 + input.readUInt32BE(0);
    if (input.length < size) return 0;
    handle(input.subarray(0, size));
    return size;
  };
