/** A FieldsCodec for tests, backed by @msgpack/msgpack. */
import { Decoder, Encoder } from '@msgpack/msgpack';
import type { FieldsCodec } from '../../../../src/protocols/native/frame.ts';

export function msgpackFields(): FieldsCodec {
  const encoder = new Encoder();
  const decoder = new Decoder();
  return {
    encode: (value) => encoder.encode(value),
    decode(bytes) {
      try {
        return decoder.decode(bytes);
      } catch {
        return undefined;
      }
    },
  };
}
