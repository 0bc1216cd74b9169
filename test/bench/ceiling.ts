/**
 * The "ceiling": a minimal reference server that shows the best throughput a Node broker could reach on this machine.
 * One thread reads native frames, verifies each batch's CRC-32C and writes with the broker's I/O pattern and
 * durability. It has no actors, shards, indexes, recovery or other validation.
 */
import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { crc32c } from '@node-rs/crc32';
import { assert } from '../../src/base/assert.ts';
import { msgpack } from '../../src/client/network/wire.ts';
import { FRAME_BYTES_MAX } from '../../src/model/limits.ts';
import { TOPIC_DEFAULTS, type TopicSettings } from '../../src/model/topics/topic.ts';
import { calls } from '../../src/protocols/native/calls.ts';
import {
  buildFrame,
  type Frame,
  HEADER_BYTES,
  measure,
  openFrame,
  RESPONSE_BIT,
} from '../../src/protocols/native/frame.ts';
import { HELLO_KIND } from '../../src/protocols/native/hello.ts';
import { hasValidCrc } from '../../src/records/batch.ts';
import { JOURNAL_RING_BYTES, RingFile } from './ceiling-log.ts';
import { Partition } from './ceiling-partition.ts';
import { type Client, type Send, serve } from './ceiling-server.ts';

const [port = 0, folder = ''] = JSON.parse(process.argv[2] ?? '[]') as [number?, string?];
mkdirSync(folder, { recursive: true });

interface Topic {
  readonly id: number;
  readonly name: string;
  readonly partitions: readonly Partition[];
}
const topics = new Map<number, Topic>();
let lastTopic = 0;
const journal = new RingFile(join(folder, 'journal'), JOURNAL_RING_BYTES, true);

function createTopic(plan: { name: string; partitions: number; settings: Partial<TopicSettings> }): unknown {
  const id = ++lastTopic;
  const settings = { ...TOPIC_DEFAULTS, ...plan.settings };
  const flushMs = settings.durability === 'fsync' ? 0 : settings.flushIntervalMs;
  const paths = Array.from({ length: plan.partitions }, (_, index) => join(folder, `${id}-${index}`));
  const partitions = paths.map((path) => new Partition(path, journal, flushMs));
  topics.set(id, { id, name: plan.name, partitions });
  return {
    topic: { id, name: plan.name, createdAt: 0, partitions: paths.map((_, index) => index), settings, version: 1 },
  };
}

function deleteTopic({ name }: { name: string }): unknown {
  const topic = [...topics.values()].find((one) => one.name === name);
  assert(topic !== undefined, 'unknown topic');
  topics.delete(topic.id);
  for (const partition of topic.partitions) partition.close();
  if (topics.size === 0) journal.restart();
  const partitions = topic.partitions.map((_, index) => index);
  return { topic: { id: topic.id, name, createdAt: 0, partitions, settings: TOPIC_DEFAULTS, version: 1 } };
}

function partitionAt(topic: number, partition: number): Partition {
  const found = topics.get(topic)?.partitions[partition];
  assert(found !== undefined, 'unknown partition');
  return found;
}

type Fields<T> = T & Readonly<Record<string, unknown>>;
type ProduceFields = Fields<{ parts: { topic: number; partition: number; length: number }[] }>;
type FetchFields = Fields<{
  add: { topic: number; partition: number; offset: number; bytesMax: number }[];
  bytesMax: number;
}>;

interface Followed {
  readonly topic: number;
  readonly partition: number;
  readonly bytesMax: number;
  next: number;
}

class NativeClient implements Client {
  readonly #send: Send;
  readonly #session = new Map<string, Followed>();

  constructor(send: Send) {
    this.#send = send;
  }

  take(bytes: Uint8Array): void {
    const opened = openFrame(bytes);
    assert(opened.ok, 'malformed frame');
    this.#frame(opened.value);
  }

  #frame(frame: Frame): void {
    const fields = msgpack.decode(frame.fields);
    const answer = (value: unknown): void => this.#answer(frame, value, []);
    if (frame.kind === calls.produce.kind) this.#produce(frame, fields as ProduceFields);
    else if (frame.kind === calls.fetch.kind) this.#fetch(frame, fields as FetchFields);
    else if (frame.kind === calls.createTopic.kind) answer(createTopic(fields as Parameters<typeof createTopic>[0]));
    else if (frame.kind === calls.deleteTopic.kind) answer(deleteTopic(fields as Parameters<typeof deleteTopic>[0]));
    else if (frame.kind === HELLO_KIND) answer({});
    else throw new Error(`the ceiling has no call of kind ${frame.kind}`);
  }

  #produce(frame: Frame, { parts }: ProduceFields): void {
    let at = 0;
    let left = parts.length;
    const answers: unknown[] = [];
    for (const { topic, partition, length } of parts) {
      const batch = frame.raw.subarray(at, at + length);
      at += length;
      assert(hasValidCrc(batch, 0, crc32c), 'checksum mismatch');
      partitionAt(topic, partition).append(batch, (baseOffset) => {
        answers.push({ topic, partition, baseOffset, beginOffset: 0 });
        left--;
        if (left === 0) this.#answer(frame, { parts: answers }, []);
      });
    }
  }

  #fetch(frame: Frame, { add, bytesMax }: FetchFields): void {
    for (const { topic, partition, offset, bytesMax: most } of add)
      this.#session.set(`${topic}/${partition}`, { topic, partition, bytesMax: most, next: offset });
    const parts: unknown[] = [];
    const raw: Uint8Array[] = [];
    let total = 0;
    for (const followed of this.#session.values()) {
      if (total >= bytesMax) break;
      const partition = partitionAt(followed.topic, followed.partition);
      if (followed.next >= partition.committed) continue;
      const { views, bytes, next } = partition.read(followed.next, Math.min(followed.bytesMax, bytesMax - total));
      followed.next = next;
      total += bytes;
      raw.push(...views);
      parts.push({ ...followed, begin: 0, end: partition.committed, length: bytes });
    }
    if (parts.length > 0) this.#answer(frame, { session: 1, parts }, raw);
    else this.#park(frame, bytesMax);
  }

  #park(frame: Frame, bytesMax: number): void {
    let over = false;
    const again = (): void => {
      if (over) return;
      over = true;
      this.#fetch(frame, { add: [], bytesMax });
    };
    for (const { topic, partition } of this.#session.values()) partitionAt(topic, partition).park(again);
  }

  #answer(
    { kind, correlation }: Pick<Frame, 'kind' | 'correlation'>,
    fields: unknown,
    raw: readonly Uint8Array[],
  ): void {
    this.#send(buildFrame(kind | RESPONSE_BIT, correlation, msgpack.encode(fields), raw));
  }
}

const dialect = { headBytes: HEADER_BYTES, measure: (head: Uint8Array) => measure(head, FRAME_BYTES_MAX) };
serve(port, dialect, (send) => new NativeClient(send));
