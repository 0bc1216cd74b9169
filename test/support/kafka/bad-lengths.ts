/** Generates valid requests, and variants in which one length or count exceeds the remaining bytes. */
import fc from 'fast-check';
import type { AnyCall } from '../../../src/protocols/kafka/codec/call.ts';
import { Reader } from '../../../src/protocols/kafka/codec/reader.ts';
import type { Codec } from '../../../src/protocols/kafka/codec/schema.ts';
import { Writer } from '../../../src/protocols/kafka/codec/writer.ts';
import { sized } from '../long.ts';
import { anyOf, callVersions } from './calls.ts';

export function varint(value: number): readonly number[] {
  return value >>> 0 < 0x80 ? [value] : [(value & 0x7f) | 0x80, ...varint(value >>> 7)];
}

const writer = new Writer();
/** Sample request bodies for every version of an API. */
export const bodiesOf = (call: AnyCall): [version: number, body: Uint8Array][] =>
  callVersions
    .filter(([one]) => one === call)
    .flatMap(([, version]) => {
      const codec = call.request.at(version) as Codec<unknown, unknown>;
      return fc.sample(anyOf(codec as Codec<unknown, never>), { numRuns: sized(5, 20), seed: version }).map((value) => {
        writer.begin();
        codec.write(writer, value);
        return [version, new Uint8Array(Buffer.concat(writer.finish())).subarray(4)] as [number, Uint8Array];
      });
    });

interface Mark {
  readonly from: number;
  readonly to: number;
  /** Size of the length field in bytes; 0 for a varint. */
  readonly width: 0 | 2 | 4;
}

/** Records the positions of a message's lengths and counts. */
class Mapping extends Reader {
  readonly marks: Mark[] = [];

  override stringLength(compact: boolean): number {
    const from = this.position;
    return this.#note(from, compact ? 0 : 2, super.stringLength(compact));
  }
  override length(compact: boolean): number {
    const from = this.position;
    return this.#note(from, compact ? 0 : 4, super.length(compact));
  }
  override tagged(...given: Parameters<Reader['tagged']>): void {
    const from = this.position;
    super.varint();
    this.#note(from, 0, 0);
    this.position = from;
    super.tagged(...given);
  }

  #note(from: number, width: Mark['width'], found: number): number {
    this.marks.push({ from, to: this.position, width });
    return found;
  }
}

const TOO_MUCH = {
  0: [varint(0xffff_ffff), varint(0x7fff_ffff)],
  2: [
    [0x7f, 0xff],
    [0xff, 0xfe],
  ],
  4: [
    [0x7f, 0xff, 0xff, 0xff],
    [0xff, 0xff, 0xff, 0xfe],
    [0x80, 0, 0, 0],
  ],
} as const;

/** Encodes a length one greater than the number of remaining bytes. */
function oneTooMany({ to, width }: Mark, bytes: Uint8Array): readonly number[] {
  const count = bytes.length - to + 1;
  if (width === 0) return varint(count + 1);
  return width === 2 ? [count >> 8, count & 0xff] : [0, count >> 16, (count >> 8) & 0xff, count & 0xff];
}

/** @returns the corrupted messages, each with the position of its bad length. */
export function withBadLengths(call: AnyCall, version: number, body: Uint8Array): { at: number; bytes: Uint8Array }[] {
  const mapping = new Mapping(body);
  (call.request.at(version) as Codec<unknown, never>).read(mapping);
  return mapping.marks.flatMap((mark) =>
    [...TOO_MUCH[mark.width], oneTooMany(mark, body)].map((error) => ({
      at: mark.from,
      bytes: Uint8Array.from([...body.subarray(0, mark.from), ...error, ...body.subarray(mark.to)]),
    })),
  );
}
