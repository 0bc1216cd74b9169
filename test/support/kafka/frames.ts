/** Builds Kafka request frames for tests. */
import type { Call } from '../../../src/protocols/kafka/codec/call.ts';
import type { Codec, Members, WriteOf } from '../../../src/protocols/kafka/codec/schema.ts';
import { Writer } from '../../../src/protocols/kafka/codec/writer.ts';

/** Encodes a complete frame, including the length prefix. */
export function requestFrame<Q extends Members>(
  call: Pick<Call<Q>, 'key' | 'flexible' | 'request'>,
  version: number,
  request: WriteOf<Q>,
  { client, correlation }: { readonly client: string; readonly correlation: number },
): Uint8Array {
  const writer = new Writer();
  writer.begin();
  writer.int16(call.key);
  writer.int16(version);
  writer.int32(correlation);
  writer.string(false, client);
  if (version >= call.flexible) writer.varint(0);
  (call.request.at(version) as Codec<unknown, WriteOf<Q>>).write(writer, request);
  return new Uint8Array(Buffer.concat(writer.finish()));
}
