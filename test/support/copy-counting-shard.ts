/** A shard that adds the bytes of each large copy in its thread to a counter that the test has shared with it. */
import { getEnvironmentData } from 'node:worker_threads';

export { compose } from '../../src/node/shard.ts';

const COUNTED_BYTES_MIN = 4_096;
const counter = getEnvironmentData('copied bytes') as Int32Array;
let depth = 0;

type Method = (this: never, ...values: never[]) => unknown;

/** Some of these functions call others, so only the outermost counts. */
function counted<T>(run: () => T, bytesOf: (result: T) => number): T {
  depth++;
  try {
    const result = run();
    const bytes = depth === 1 ? bytesOf(result) : 0;
    if (bytes >= COUNTED_BYTES_MIN) Atomics.add(counter, 0, bytes);
    return result;
  } finally {
    depth--;
  }
}

function count(owner: object, name: string, bytesOf: (first: unknown, result: unknown) => number): void {
  const original = Reflect.get(owner, name) as Method;
  Reflect.set(owner, name, function (this: never, ...values: never[]) {
    return counted(
      () => original.apply(this, values),
      (result) => bytesOf(values[0], result),
    );
  });
}

const lengthOf = (value: unknown): number => (ArrayBuffer.isView(value) ? value.byteLength : 0);
const typedArray = Object.getPrototypeOf(Uint8Array.prototype);
count(typedArray, 'set', lengthOf);
count(typedArray, 'slice', (_first, result) => lengthOf(result));
count(Buffer.prototype, 'fill', lengthOf);
count(Buffer.prototype, 'copy', (_first, result) => result as number);
count(Buffer, 'from', lengthOf);
count(Buffer, 'concat', (_first, result) => lengthOf(result));
globalThis.Uint8Array = new Proxy(Uint8Array, {
  construct: (target, values, subclass) =>
    counted(
      () => Reflect.construct(target, values, subclass === globalThis.Uint8Array ? target : subclass),
      () => lengthOf(values[0]),
    ),
});
