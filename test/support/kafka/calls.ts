/** Loads all Kafka API schemas and generates arbitrary messages from their codecs. */

import { readdirSync } from 'node:fs';
import fc from 'fast-check';
import { mirrorSource } from '../../../src/protocols/kafka/calls/mirror-source.ts';
import type { AnyCall } from '../../../src/protocols/kafka/codec/call.ts';
import { Reader, type TaggedField, type Values } from '../../../src/protocols/kafka/codec/reader.ts';
import type { Codec } from '../../../src/protocols/kafka/codec/schema.ts';
import { codePoint } from '../unicode.ts';

const folder = new URL('../../../src/protocols/kafka/calls/', import.meta.url);

/** Those of Apache Kafka. MirrorSource is Callboard's own, and only mirrors see it. */
export const calls: readonly AnyCall[] = await Promise.all(
  readdirSync(folder)
    .filter((file) => file !== 'index.ts' && file !== 'mirror-source.ts')
    .map(async (file) => {
      const exported = Object.values((await import(new URL(file, folder).href)) as Record<string, AnyCall>);
      const call = exported.find((value) => 'versions' in value);
      if (call === undefined) throw new Error(`${file} has no call`);
      return call;
    }),
);

/** Every version of every call. */
export const callVersions: readonly (readonly [call: AnyCall, version: number])[] = [
  ...calls,
  mirrorSource as AnyCall,
].flatMap((call) => {
  const [first, last] = call.versions;
  return Array.from({ length: last - first + 1 }, (_none, index) => [call, first + index] as const);
});

const textOfLength = (length: number) => fc.string({ unit: codePoint, minLength: length, maxLength: length });

/** A {@link Reader} that returns generated values instead of decoding bytes. */
class GeneratingReader extends Reader {
  readonly #draw: fc.GeneratorValue;

  constructor(draw: fc.GeneratorValue) {
    super(new Uint8Array(0));
    this.#draw = draw;
  }

  /** If null is generated for a non-nullable field, the codec continues with the type's zero value. */
  override fail(): number {
    return 0;
  }
  override int8(): number {
    return this.#draw(fc.integer, { min: -0x80, max: 0x7f });
  }
  override int16(): number {
    return this.#draw(fc.integer, { min: -0x8000, max: 0x7fff });
  }
  override int32(): number {
    return this.#draw(fc.integer, { min: -0x8000_0000, max: 0x7fff_ffff });
  }
  override int64(): number {
    return this.#draw(fc.maxSafeInteger);
  }
  override float64(): number {
    return this.#draw(fc.double);
  }
  override stringLength(): number {
    return this.#draw(fc.integer, { min: -1, max: 40 });
  }
  override length(): number {
    return this.#draw(fc.integer, { min: -1, max: 200 });
  }
  override count(): number {
    return this.#draw(fc.integer, { min: -1, max: 2 });
  }
  override view(length: number): Uint8Array {
    return this.#draw(fc.uint8Array, { minLength: length, maxLength: length });
  }
  override text(length: number): string {
    return this.#draw(textOfLength, length);
  }
  override uuid(): string {
    return Buffer.from(this.view(16)).toString('hex');
  }
  override tagged(known: readonly TaggedField[], values: Values): void {
    for (const part of known) if (this.#draw(fc.boolean)) values[part.name] = part.codec.read(this);
  }
}

/** Any value that `codec` can carry. */
export const anyOf = <R>(codec: Codec<R, never>): fc.Arbitrary<R> =>
  fc.gen().map((draw) => codec.read(new GeneratingReader(draw)));
