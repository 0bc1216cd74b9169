/**
 * Reads Produce requests and writes successful responses without the general codec, whose shared closures make every field
 * access a table lookup in V8. The declaration in calls/produce.ts defines the format, and a property test compares the two.
 */
import { type ProduceRequest, type ProduceResponse, produce } from './calls/produce.ts';
import { NO_UUID, type Reader } from './codec/reader.ts';
import type { Codec } from './codec/types.ts';
import type { Writer } from './codec/writer.ts';

type Topic = ProduceRequest['topicData'][number];
type Batch = Topic['partitionData'][number];
type Entry = ProduceResponse['responses'][number]['partitionResponses'][number];

export const FIRST_BY_ID = 13;

class ProduceCodec implements Codec<ProduceRequest, ProduceResponse> {
  readonly minBytes = 0;
  readonly #version: number;
  readonly #isFlexible: boolean;

  constructor(version: number) {
    this.#version = version;
    this.#isFlexible = version >= produce.flexible;
  }

  read(reader: Reader): ProduceRequest {
    const isFlexible = this.#isFlexible;
    const idLength = this.#version >= 3 ? reader.stringLength(isFlexible) : -1;
    const transactionalId = idLength === -1 ? null : reader.text(idLength);
    const acks = reader.int16();
    const timeoutMs = reader.int32();
    const topicData = new Array<Topic>(this.#count(reader, isFlexible ? (this.#version >= FIRST_BY_ID ? 18 : 3) : 6));
    for (let index = 0; index < topicData.length; index++) topicData[index] = this.#readTopic(reader);
    if (isFlexible) reader.skipTagged();
    return { transactionalId, acks, timeoutMs, topicData };
  }

  #readTopic(reader: Reader): Topic {
    const isFlexible = this.#isFlexible;
    const isById = this.#version >= FIRST_BY_ID;
    const name = isById ? '' : reader.text(reader.stringLength(isFlexible));
    const topicId = isById ? reader.uuid() : NO_UUID;
    const partitionData = new Array<Batch>(this.#count(reader, isFlexible ? 6 : 8));
    for (let at = 0; at < partitionData.length; at++) {
      const index = reader.int32();
      const length = reader.length(isFlexible);
      partitionData[at] = { index, records: length === -1 ? null : reader.view(length) };
      if (isFlexible) reader.skipTagged();
    }
    if (isFlexible) reader.skipTagged();
    return { name, topicId, partitionData };
  }

  /** @param least the smallest size of an element. */
  #count(reader: Reader, least: number): number {
    const count = reader.count(this.#isFlexible, least);
    return count < 0 ? reader.fail() : count;
  }

  write(writer: Writer, response: ProduceResponse): void {
    const isFlexible = this.#isFlexible;
    const { responses, throttleTimeMs = 0 } = response;
    if (!responses.every(hasNoError)) {
      produce.response.at(this.#version).write(writer, response);
      return;
    }
    writer.length(isFlexible, responses.length);
    for (const { name, topicId, partitionResponses } of responses) {
      if (this.#version >= FIRST_BY_ID) writer.uuid(topicId);
      else writer.string(isFlexible, name);
      writer.length(isFlexible, partitionResponses.length);
      for (const entry of partitionResponses) this.#writeStored(writer, entry);
      if (isFlexible) writer.varint(0);
    }
    if (this.#version >= 1) writer.int32(throttleTimeMs);
    if (isFlexible) writer.varint(0);
  }

  #writeStored(writer: Writer, { index, baseOffset, logAppendTimeMs = -1, logStartOffset = -1 }: Entry): void {
    writer.int32(index);
    writer.int16(0);
    writer.int64(baseOffset);
    if (this.#version >= 2) writer.int64(logAppendTimeMs);
    if (this.#version >= 5) writer.int64(logStartOffset);
    if (this.#version < 8) return;
    // No record errors, no error message and no tagged fields.
    writer.length(this.#isFlexible, 0);
    writer.stringLength(this.#isFlexible, -1);
    if (this.#isFlexible) writer.varint(0);
  }
}

const isStored = ({ errorCode }: Entry): boolean => errorCode === 0;
const hasNoError = ({ partitionResponses }: ProduceResponse['responses'][number]): boolean =>
  partitionResponses.every(isStored);

const codecs = Array.from({ length: produce.versions[1] + 1 }, (_, version) => new ProduceCodec(version));
const at = (version: number): ProduceCodec => codecs[version] as ProduceCodec;

/** Produce as the broker needs it: it only reads requests and writes responses. */
export const servedProduce = { ...produce, request: { at }, response: { at } } as unknown as typeof produce;
