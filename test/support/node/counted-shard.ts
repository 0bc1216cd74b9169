/**
 * The shard entry point of src/node/shard.ts, instrumented to count the bytes that each function copies. Posting `tell` on
 * the `copies` channel returns the totals; see costs-node.ts.
 */
import { BroadcastChannel } from 'node:worker_threads';

export { compose } from '../../../src/node/shard.ts';

/** Bytes by the function that copied them. */
export type Copied = Readonly<Record<string, number>>;

/** Smaller copies are headers and fields, not record data. */
const COUNTED_FROM_BYTES = 512;

const by: Record<string, number> = {};

/** Attributes a copy to the nearest broker function on the stack, skipping the shared copy helper. */
function count(bytes: number): void {
  if (bytes < COUNTED_FROM_BYTES) return;
  const frames = (new Error().stack ?? '').split('\n').slice(3);
  const frame = frames.find((line) => /\/(src|actors|runtime)\//.test(line) && !line.includes('/base/copy.ts'));
  const name = frame?.match(/at (?:async )?(?:new )?(?:[\w$]+\.)?#?([\w$]+) /)?.[1] ?? `unknown: ${frame}`;
  by[name] = (by[name] ?? 0) + bytes;
}

/** Wraps the built-in methods that copy bytes. */
function countCopies(): void {
  Error.stackTraceLimit = 12;
  const spy = (
    holder: object,
    name: string,
    bytesOf: (self: Uint8Array, given: readonly unknown[]) => number,
  ): void => {
    const original = Reflect.get(holder, name) as (...given: unknown[]) => unknown;
    const counted = function (this: Uint8Array, ...given: unknown[]): unknown {
      count(bytesOf(this, given));
      return original.apply(this, given);
    };
    Object.defineProperty(holder, name, { value: counted, configurable: true, writable: true });
  };
  const length = (value: unknown): number => (ArrayBuffer.isView(value) ? value.byteLength : 0);
  const bytes = Object.getPrototypeOf(Uint8Array.prototype) as object;
  spy(Buffer.prototype, 'fill', (_, [value]) => length(value));
  spy(Buffer.prototype, 'copy', (self) => self.length);
  spy(bytes, 'set', (_, [value]) => length(value));
  spy(bytes, 'slice', (self, [from = 0, to = self.length]) => (to as number) - (from as number));
  spy(Buffer, 'from', (_, [value]) => length(value));
  spy(Buffer, 'concat', (_, [views]) => (views as Uint8Array[]).reduce((sum, view) => sum + view.length, 0));
}

countCopies();
const channel = new BroadcastChannel('copies');
channel.onmessage = ({ data }) => {
  // The channel also carries the responses of other shards.
  if (data === 'tell') channel.postMessage({ ...by });
};
channel.unref();
