/**
 * Test harness with real listeners, connections and loopback sockets on two in-process shards, and fakes for the actors
 * behind them. Topic 1 has partitions 64 and 65 (one per shard). Topic 2 never replies, and topic 3 crashes on append.
 */
import { connect, type Socket } from 'node:net';
import { crc32c } from '@node-rs/crc32';
import { makeConnection } from '../../../../actors/connection/connection.ts';
import type { CoordinatorRequest } from '../../../../actors/coordinator/contract.ts';
import { type ListenerInit, makeListener } from '../../../../actors/listener/listener.ts';
import { nativeSessionFactory } from '../../../../actors/listener/native.ts';
import type { MetadataRequest } from '../../../../actors/metadata-cache/contract.ts';
import { produceStage } from '../../../../actors/node.ts';
import type { PartitionRequest, PartitionResponse } from '../../../../actors/partition/contract.ts';
import { makeShardStatus } from '../../../../actors/shard-status.ts';
import type { Actor, Address, Context, Kind, Tree } from '../../../../runtime/actor.ts';
import { NodeNetwork } from '../../../../runtime/net/listener.ts';
import { NodeClock } from '../../../../runtime/platform/clock.ts';
import { NodeRandom } from '../../../../runtime/platform/random.ts';
import type { Disk, DiskSpace, DoneWith, Logger, Network, Ports } from '../../../../runtime/ports.ts';
import { InProcessShards } from '../../../../runtime/threads/in-process.ts';
import { fieldsCodec } from '../../../../runtime/transport/envelope.ts';
import { undeliverableLog } from '../../../../runtime/undeliverable.ts';
import { HeapBudget } from '../../../../src/model/budgets/heap-account.ts';
import { fault } from '../../../../src/model/faults.ts';
import { GROUP_BOUNDS } from '../../../../src/model/groups/group-settings.ts';
import { id, type NodeId, type TopicId } from '../../../../src/model/ids.ts';
import { MIB } from '../../../../src/model/limits.ts';
import { ShardMetadata } from '../../../../src/model/metadata/shared-metadata.ts';
import { TOPIC_DEFAULTS, type Topic } from '../../../../src/model/topics/topic.ts';
import { decodeResponse, encodeHello, encodeRequest } from '../../../../src/protocols/native/codec.ts';
import { openFrame } from '../../../../src/protocols/native/frame.ts';
import { BatchBuilder } from '../../../../src/records/batch-builder.ts';
import type { ProduceRequest } from '../../../../src/requests/calls/produce.ts';
import type { Reply, Request } from '../../../../src/requests/request.ts';
import { NO_SECURITY } from '../../../../src/testing/simulation/no-security.ts';
import { FakeLog } from '../fake-partition.ts';

const SHARDS = 2;
export const SOME_GROUP = {
  group: 'g',
  state: 'empty',
  members: 0,
  kind: 'consumer',
  protocolType: 'consumer',
} as const;
export const topicOf = (number: number, name: string, partitions: readonly number[]): Topic => ({
  id: id<TopicId>(number),
  name,
  createdAt: id(0),
  partitions: partitions.map((partition) => id(partition)),
  settings: TOPIC_DEFAULTS,
  version: 0,
});

const supervision = { directive: 'restart', crashesMax: 100, windowMs: 1_000, backoffMs: [1, 1] } as const;
const kindOf = (make: (context: Context, key: string, init: unknown) => Actor, rest: Partial<Kind>): Kind => ({
  make: make as Kind['make'],
  supervision,
  begins: 'start',
  keys: (shards) => Array.from({ length: shards }, (_, shard) => String(shard)),
  place: (key) => Number(key),
  mailboxMax: 2_000,
  ...rest,
});

interface Options {
  readonly connectionsMax?: number;
  readonly arenaBytes?: number;
  readonly heapBudgetBytes?: number;
  /** Shards whose free space query fails. */
  readonly spaceless?: readonly number[];
}

export class ConnectionWorld {
  readonly topics = [topicOf(1, 'orders', [64, 65]), topicOf(2, 'silent', [66]), topicOf(3, 'fragile', [67])];
  readonly logs = new Map<number, FakeLog>();
  readonly unwatched: number[] = [];
  /** Coordinator requests waiting for the test to reply. */
  readonly asked: { readonly message: CoordinatorRequest; answer(reply: object): void }[] = [];
  readonly failures: string[] = [];
  /** Summed over the shards. */
  readonly counters = new Map<string, number>();
  readonly metadata = new ShardMetadata(id(1));
  arenaRefsFull = false;
  /** Delay of the replies to topic lookups. */
  lookupMs = 0;
  readonly shards: InProcessShards;
  /** Shared by all shards. */
  readonly heapBudget: HeapBudget;
  readonly #init: ListenerInit;
  readonly #clients: Client[] = [];

  constructor(options: Options = {}) {
    this.heapBudget = new HeapBudget(options.heapBudgetBytes ?? 64 * MIB);
    const listen = { host: '127.0.0.1', port: 0, shared: false };
    const facts = { version: '1.2.3', cluster: 'test', startedAt: id<never>(5), folder: '/data', direct: true };
    const { metadata } = this;
    metadata.loaded = true;
    metadata.topic = (key) => this.topics.find((topic) => topic.id === key || topic.name === key);
    this.#init = {
      listeners: { native: listen },
      advertised: { host: '' },
      outside: { host: '' },
      protocols: { native: (done) => done(nativeSessionFactory), kafka: () => {}, outside: () => {} },
      defaults: { partitions: 4, settings: TOPIC_DEFAULTS },
      groupBounds: GROUP_BOUNDS,
      memoryEpoch: id(1),
      connectionsMax: options.connectionsMax ?? 100,
      frameBytesMax: 4 * MIB,
      frameBudgetBytes: 64 * 1024 * 1024,
      fields: fieldsCodec,
      requests: {
        crc32c: (bytes, seed) => crc32c(bytes as Buffer, seed),
        facts,
        heapBudget: this.heapBudget,
        watchBudget: new HeapBudget(),
        metadata,
        security: NO_SECURITY,
      },
    };
    this.shards = new InProcessShards({
      node: id<NodeId>(1),
      shards: SHARDS,
      tree: this.#tree(),
      init: this.#init,
      arenaBytes: options.arenaBytes ?? 32 * MIB,
      pipeBytes: 1 << 18,
      ports: (shard) => ports(options.spaceless?.includes(shard) === true, this.counters),
      failed: (shard, error) => this.failures.push(`${shard}: ${error.stack}`),
    });
    this.shards.start();
  }

  logOf(partition: number): FakeLog {
    const log = this.logs.get(partition) ?? new FakeLog();
    this.logs.set(partition, log);
    return log;
  }

  /** Port of a shard's listener. */
  async port(shard = 0): Promise<number> {
    for (;;) {
      const port = (this.inspect(`listener/${shard}.native`, shard) as { port: number } | undefined)?.port ?? 0;
      if (port > 0) return port;
      await new Promise((resolve) => setTimeout(resolve, 5));
    }
  }

  inspect(name: string, shard = 0): unknown {
    return this.shards
      .shard(shard)
      .inspect()
      .actors.find((actor) => actor.name === name)?.view;
  }

  crash(name: string, shard = 0): void {
    this.shards.shard(shard).router.cells.get(name)?.crashed(new Error('injected failure'), 'a test');
  }

  connections(shard = 0): number {
    return this.connectionNames(shard).length;
  }

  connectionNames(shard = 0): string[] {
    const names = this.shards
      .shard(shard)
      .inspect()
      .actors.map(({ name }) => name);
    return names.filter((name) => name.startsWith('connection/'));
  }

  async client(shard = 0): Promise<Client> {
    const client = await this.stranger(shard);
    await client.hello();
    return client;
  }

  /** Connects without a handshake. */
  async stranger(shard = 0): Promise<Client> {
    const client = new Client(await this.port(shard));
    this.#clients.push(client);
    return client;
  }

  async close(): Promise<void> {
    for (const client of this.#clients) client.socket.destroy();
    for (let shard = 0; shard < SHARDS; shard++)
      await new Promise<void>((resolve) => this.shards.shard(shard).stop(1_000, () => resolve()));
  }

  #tree(): Tree {
    const onShard = (keys: (shards: number) => readonly string[]) => ({ keys, place: (key: string) => Number(key) });
    return {
      'dead-letters': undeliverableLog,
      listener: {
        ...kindOf(makeListener as never, { keys: (shards) => Array.from({ length: shards }, (_, n) => `${n}.native`) }),
        place: (key) => Number(key.split('.')[0]),
        stops: 0,
      },
      connection: {
        make: makeConnection as Kind['make'],
        supervision: { ...supervision, directive: 'stop' },
        begins: 'spawn',
        mailboxMax: 1_000,
        stops: 1,
      },
      produce: produceStage,
      'shard-status': kindOf(makeShardStatus as never, {}),
      'metadata-cache': kindOf(
        (context) => this.#metadataCache(context),
        onShard((n) => Array.from({ length: n }, (_, s) => `${s}`)),
      ),
      partition: kindOf((context, key) => this.#partition(context, Number(key)), {
        begins: 'demand',
        place: (key, shards) => Number(key) % shards,
      }),
      coordinator: kindOf((context) => this.#coordinator(context), {
        begins: 'demand',
        place: (key, shards) => Number(key) % shards,
      }),
      catalog: kindOf((context) => this.#catalog(context), { keys: () => [''], place: () => 0 }),
    };
  }

  #metadataCache(context: Context): Actor {
    return {
      receive: (message: MetadataRequest, from: Address) => {
        if (message.type === 'list')
          context.reply(from, { type: 'topics', request: message.request, topics: this.topics } as never);
        if (message.type !== 'resolve') return;
        const { request } = message;
        const topic = this.topics.find(({ id: number, name }) => number === message.topic || name === message.topic);
        const why = fault('UNKNOWN_TOPIC', `no topic ${message.topic}`);
        const answer = topic ? { type: 'resolved', request, topic } : { type: 'refused', request, fault: why };
        if (this.lookupMs === 0) context.reply(from, answer);
        else setTimeout(() => context.reply(from, answer), this.lookupMs);
      },
    } as Actor;
  }

  #partition(context: Context, number: number): Actor {
    const log = this.logOf(number);
    let alive = true;
    return {
      stopped: () => {
        alive = false;
      },
      receive: (message: PartitionRequest, from: Address) => {
        const answer = (reply: PartitionResponse): void => {
          if (alive) context.reply(from, reply);
        };
        if (number === 67 && message.type === 'append') throw new Error('injected failure');
        if (number !== 66) this.#serve(context, log, message, answer);
        if (message.type === 'append') message.arenaRef?.release();
      },
    } as Actor;
  }

  #serve(context: Context, log: FakeLog, message: PartitionRequest, answer: (reply: PartitionResponse) => void): void {
    const { type } = message;
    const request = type === 'unwatch' ? 0 : message.request;
    const begin = id<never>(log.begin);
    const end = id<never>(log.committed);
    if (type === 'append') log.append(message, answer);
    else if (type === 'watch') log.watch(message.offset, () => answer({ type: 'ready', request }));
    else if (type === 'unwatch') this.unwatched.push(message.request);
    else if (type === 'find')
      answer({ type: 'found', request, offset: message.at === 'begin' ? begin : end, timestamp: -1 });
    else if (type === 'describe') answer(log.described(request));
    else if (type === 'read') {
      const read = log.read(message.offset, message.bytesMax);
      const arenaRef = 'code' in read ? null : context.allocate(Math.max(1, read.bytes.length));
      if ('code' in read) answer({ type: 'refused', request, fault: read });
      else if (arenaRef === null) answer({ type: 'refused', request, fault: fault('OVERLOADED', 'no room') });
      else {
        arenaRef.bytes.set(read.bytes);
        const bytes = arenaRef.bytes.subarray(0, read.bytes.length);
        answer({ type: 'records', request, begin, end, stable: end, next: id(read.next), bytes, arenaRef });
      }
    }
  }

  #coordinator(context: Context): Actor {
    return {
      receive: (message: CoordinatorRequest, from: Address) => {
        const { request, ask } = message;
        const answer = (reply: object): void => context.reply(from, { type: 'answered', request, reply } as never);
        if (ask.call === 'groups') {
          const key = context.self.name.split('/')[1];
          answer({ call: 'groups', groups: key === '3' ? [SOME_GROUP] : [] });
        } else this.asked.push({ message, answer });
      },
    } as Actor;
  }

  #catalog(context: Context): Actor {
    return {
      receive: (message: { type: string; request: number; name: string }, from: Address) => {
        const { request } = message;
        if (message.type === 'producer')
          context.reply(from, { type: 'producer', request, producerId: 7, epoch: 0 } as never);
        else context.reply(from, { type: 'changed', request, topic: topicOf(9, message.name, [80]) } as never);
      },
    } as unknown as Actor;
  }
}

function ports(spaceless: boolean, counters: Map<string, number>): Ports {
  const silent = (): void => {};
  const logger: Logger = { debug: silent, info: silent, warn: silent, error: silent };
  const disk = {
    space: (done: DoneWith<DiskSpace>) =>
      spaceless
        ? setImmediate(done, { code: 'EIO', message: 'injected failure' })
        : setImmediate(done, null, { freeBytes: 10, totalBytes: 20 }),
  };
  return {
    clock: new NodeClock(),
    random: new NodeRandom(),
    disk: disk as unknown as Disk,
    network: new NodeNetwork(silent) as Network,
    pool: { run: silent },
    logger,
    counters: { add: (name, by) => void counters.set(name, (counters.get(name) ?? 0) + by), set: silent },
  };
}

/** A minimal native protocol client that can also send invalid data. */
export class Client {
  readonly socket: Socket;
  readonly replies: { readonly correlation: number; readonly reply: Reply }[] = [];
  closed = false;
  greeted = false;
  #received = Buffer.alloc(0);
  #correlation = 0;
  #wake: (() => void)[] = [];

  constructor(port: number) {
    this.socket = connect(port, '127.0.0.1');
    this.socket.on('error', () => {});
    this.socket.on('close', () => {
      this.closed = true;
      this.#wakeAll();
    });
    this.socket.on('data', (chunk: Buffer) => this.#data(chunk));
  }

  async hello(): Promise<void> {
    this.write(...encodeHello(fieldsCodec, 0, { versions: [1], client: 'tester', features: [] }));
    await this.until(() => this.greeted);
  }

  write(...views: readonly Uint8Array[]): void {
    this.socket.write(Buffer.concat(views));
  }

  send(request: Request): number {
    this.write(...encodeRequest(fieldsCodec, ++this.#correlation, request));
    return this.#correlation;
  }

  async ask<R extends Reply = Reply>(request: Request): Promise<R> {
    return (await this.reply(this.send(request))) as R;
  }

  async reply(correlation: number): Promise<Reply> {
    await this.until(() => this.replies.some((one) => one.correlation === correlation));
    return this.replies.find((one) => one.correlation === correlation)?.reply as Reply;
  }

  async until(condition: () => boolean, ms = 60_000): Promise<void> {
    const end = Date.now() + ms;
    while (!condition()) {
      if (Date.now() > end) throw new Error('waited too long');
      if (this.closed) throw new Error('the connection is closed');
      await new Promise<void>((resolve) => {
        const timer = setTimeout(resolve, 20);
        this.#wake.push(() => {
          clearTimeout(timer);
          resolve();
        });
      });
    }
  }

  #wakeAll(): void {
    for (const wake of this.#wake.splice(0)) wake();
  }

  #data(chunk: Buffer): void {
    this.#received = Buffer.concat([this.#received, chunk]);
    for (;;) {
      const length = this.#received.length < 4 ? Number.POSITIVE_INFINITY : this.#received.readUInt32BE(0) + 4;
      if (this.#received.length < length) break;
      this.#frame(new Uint8Array(this.#received.subarray(0, length)));
      this.#received = this.#received.subarray(length);
    }
    this.#wakeAll();
  }

  #frame(bytes: Uint8Array): void {
    const frame = openFrame(bytes);
    if (!frame.ok) throw new Error(frame.fault.message);
    const answer = decodeResponse(fieldsCodec, frame.value);
    if (!answer.ok) throw new Error(answer.fault.message);
    if (answer.value.type === 'hello') this.greeted = true;
    else this.replies.push({ correlation: frame.value.correlation, reply: answer.value.reply });
  }
}

/** A batch of records, each with `valueBytes` of value. */
export function batchOf(records: number, valueBytes = 10): Uint8Array {
  const builder = new BatchBuilder();
  for (let n = 0; n < records; n++) builder.add(1_000 + n, `key ${n}`, new Uint8Array(valueBytes).fill(n));
  return builder.finish((bytes, seed) => crc32c(bytes as Buffer, seed));
}

export const place = (partition: number, topic = 1) => ({ topic: id<never>(topic), partition: id<never>(partition) });
export const produce = (
  ...parts: readonly (readonly [partition: number, batch: Uint8Array, topic?: number])[]
): ProduceRequest => ({
  call: 'produce',
  acks: 'all',
  timeoutMs: 60_000,
  parts: parts.map(([partition, batch, topic]) => ({ ...place(partition, topic), batch })),
});

export async function inWorld(run: (world: ConnectionWorld) => Promise<void>, options = {}): Promise<void> {
  const world = new ConnectionWorld(options);
  try {
    await run(world);
    if (world.failures.length > 0) throw new Error(world.failures.join('\n'));
  } finally {
    await world.close();
  }
}
