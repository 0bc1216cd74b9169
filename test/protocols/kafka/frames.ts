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
  const writing = new Writer();
  writing.begin();
  writing.int16(call.key);
  writing.int16(version);
  writing.int32(correlation);
  writing.string(false, client);
  if (version >= call.flexible) writing.varint(0);
  (call.request.at(version) as Codec<unknown, WriteOf<Q>>).write(writing, request);
  return new Uint8Array(Buffer.concat(writing.finish()));
}
