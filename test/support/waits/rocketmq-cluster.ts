/** A simulated cluster with RocketMQ clients, in which a test can stop a request at any of its waits. */
import assert from 'node:assert/strict';
import type { NodeInit } from '../../../actors/node.ts';
import { rocketmqProtocol } from '../../../actors/rocketmq/listener.ts';
import type { Message } from '../../../runtime/actor.ts';
import type { Cell } from '../../../runtime/kernel/cell.ts';
import * as tools from '../../../src/compression/rocketmq.ts';
import type { Security } from '../../../src/model/access/access.ts';
import { CALL_EVENT, decodeCallFrame, encodeCallFrame } from '../../../src/model/call-frames.ts';
import { fault, ok } from '../../../src/model/faults.ts';
import type { GrpcMethod } from '../../../src/model/rocketmq/options.ts';
import type { Topic } from '../../../src/model/topics/topic.ts';
import { jsonBody } from '../../../src/protocols/rocketmq/fields.ts';
import { type Command, decodeFrame, encodeFrame, FLAG } from '../../../src/protocols/rocketmq/frame.ts';
import { decode, type Type } from '../../../src/protocols/rocketmq/grpc/protobuf.ts';
import { type GrpcRequest, type GrpcResponse, METHODS } from '../../../src/protocols/rocketmq/grpc/schema.ts';
import { encodeProperties } from '../../../src/protocols/rocketmq/messages.ts';
import type { ReplyOf, Request } from '../../../src/requests/request.ts';
import { rocketmqOptionsOf } from '../../../src/settings/rocketmq.ts';
import { SimulatedCluster, type Task } from '../../../src/testing/simulation/cluster.ts';
import { NO_SECURITY } from '../../../src/testing/simulation/no-security.ts';
import type { SimulatedListener } from '../../../src/testing/simulation/node.ts';
import { Connection, lengthPrefixed } from '../../simulation/cluster/connection.ts';
import { Run } from '../../simulation/cluster/run.ts';
import { rocketmq } from '../../simulation/rocketmq/workload.ts';
import { signedHeaders } from '../rocketmq/grpc.ts';
import type { Header } from '../rocketmq-wire.ts';

const PORTS = { remoting: 9876, grpc: 8081 } as const;
/** Far beyond the time for which a test waits, so a poll that only ends by its timeout fails the test. */
export const POLL_MS = 60_000;
const WAIT_MS = 10_000;

/** Entries such as `alice topic` deny a user all actions on a type of resource. Everything else is allowed. */
export const denied = new Set<string>();

function withSecurity(init: NodeInit): NodeInit {
  const hooks: Security = {
    ...NO_SECURITY,
    enabled: true,
    topic: (topic) => init.metadata?.topic(topic),
    authenticate: (login, { address }, done) => done(ok({ user: 'user' in login ? login.user : '', address })),
    authorize: ({ user }, _action, { type }) => (denied.has(`${user} ${type}`) ? fault('ACCESS_DENIED', type) : null),
  };
  const security = {
    ...hooks,
    get version() {
      return denied.size;
    },
    policy: { restricts: true },
    identify: () => ({ user: 'admin', address: '' }),
    mechanisms: () => [],
    whenLoaded: (done: () => void) => done(),
  };
  Object.assign(init.requests, { security });
  return init;
}

const listener = (name: SimulatedListener['name'], dialect: keyof typeof PORTS): SimulatedListener => ({
  name,
  port: PORTS[dialect],
  setup: (settings) => (init) =>
    rocketmqProtocol(dialect, rocketmqOptionsOf(settings, init.batchBytesLimit as number), tools),
});

export const cluster = new SimulatedCluster({
  seed: 1,
  settings: { ...rocketmq.settings },
  listeners: [listener('rocketmq', 'remoting'), listener('rocketmq_grpc', 'grpc')],
  adjustInit: withSecurity,
});
const run = new Run(cluster);
const admin = cluster.client('admin', cluster.nodes[0]);

/** By default, long enough for each request to end or to reach its long poll. */
export const advance = (ms = 200): void => cluster.world.clock.advance(ms);

export function advanceUntil<T>(read: () => T): NonNullable<T> {
  cluster.runUntil(() => Boolean(read()), WAIT_MS, String(read));
  assert.deepEqual(cluster.violations.splice(0), []);
  return read() as NonNullable<T>;
}

export function call<R extends Request>(request: R): ReplyOf<R['call']> {
  let reply: ReplyOf<R['call']> | undefined;
  function* send(): Task {
    reply = yield* cluster.call(admin, request);
  }
  cluster.spawn(send());
  return advanceUntil(() => reply);
}

export function createTopic(name: string): Topic {
  const { topic } = call({ call: 'createTopic', name, partitions: 1, settings: { keyIndex: true } });
  advance();
  return topic;
}

export function recreateTopic(name: string): void {
  call({ call: 'deleteTopic', name });
  createTopic(name);
}

const cells = (): Cell[] => cluster.nodes[0]?.shards.flatMap(({ router }) => [...router.cells.values()]) ?? [];

/** A connection to the first node. */
class Client {
  readonly connection: Connection;
  readonly #actor: Cell;

  constructor(port: number, read: (input: Buffer) => number) {
    const before = new Set(cells());
    this.connection = new Connection(run, port, read, 'n1');
    this.#actor = advanceUntil(() => cells().find((cell) => !before.has(cell) && /^push-connection/.test(cell.name)));
  }

  /** Runs `start`, and then `meanwhile` while the first matching reply to the connection's actor is held back. */
  interrupt<T>(reply: RegExp, start: () => T, meanwhile: () => void): T {
    const actor = this.#actor;
    const enqueue = actor.enqueueReply.bind(actor);
    const held: Parameters<typeof enqueue>[] = [];
    const describe = (message: Message): string => JSON.stringify({ ...message, lease: undefined });
    actor.enqueueReply = (message, from) => {
      // The end of an actor must not overtake its reply.
      if (held.length === 0 ? reply.test(describe(message)) : message.type === 'down') held.push([message, from]);
      else enqueue(message, from);
    };
    const started = start();
    advanceUntil(() => held.length > 0);
    meanwhile();
    actor.enqueueReply = enqueue;
    for (const one of held) enqueue(...one);
    return started;
  }
}

/** Advances time until the response has arrived. */
export type Pending = () => Command;

export class RemotingClient extends Client {
  readonly #frames: Command[];
  readonly #user: string;
  #opaque = 0;

  constructor(user: string) {
    const frames: Command[] = [];
    super(
      PORTS.remoting,
      lengthPrefixed((frame) => frames.push(decodeFrame(frame))),
    );
    this.#frames = frames;
    this.#user = user;
  }

  /** The requests with this code that the broker has sent. */
  pushed(code: number): Command[] {
    return this.#frames.filter((frame) => !(frame.flag & FLAG.response) && frame.code === code);
  }

  request(code: number, header: Header, content: string | object = ''): Pending {
    const opaque = ++this.#opaque;
    const body = typeof content === 'string' ? Buffer.from(content) : jsonBody(content);
    const fields = { ...header, AccessKey: this.#user };
    this.connection.send(encodeFrame({ opaque, flag: 0, binary: false }, { code, fields, body }));
    return () => advanceUntil(() => this.#frames.find((one) => one.flag & FLAG.response && one.opaque === opaque));
  }

  send(topic: string, body: string, properties: Record<string, string> = {}, code = 310): Pending {
    return this.request(
      code,
      { a: topic, b: topic, d: 1, e: 0, i: encodeProperties(Object.entries(properties)) },
      body,
    );
  }

  pull(topic: string, more: Header = {}, code = 11): Pending {
    const place = { consumerGroup: topic, topic, queueId: 0, queueOffset: 0 };
    return this.request(code, { ...place, sysFlag: 6, suspendTimeoutMillis: POLL_MS, ...more });
  }

  pop(topic: string, more: Header = {}): Pending {
    const place = { consumerGroup: topic, topic, queueId: -1 };
    return this.request(200_050, { ...place, invisibleTime: POLL_MS, pollTime: POLL_MS, ...more });
  }

  join(topic: string, subString = '*', expressionType = 'TAG'): Pending {
    const consumerDataSet = [{ groupName: topic, subscriptionDataSet: [{ topic, subString, expressionType }] }];
    return this.request(34, {}, { clientID: this.#user, consumerDataSet });
  }

  unregister(group: string): Pending {
    return this.request(35, { consumerGroup: group, producerGroup: group });
  }
}

/** Writes the frames into which the transport turns HTTP/2. */
export class GrpcClient extends Client {
  readonly #receivers: ((payload: Buffer) => void)[];

  constructor() {
    const receivers: ((payload: Buffer) => void)[] = [];
    super(PORTS.grpc, (input) => {
      if (input.length < 4 || input.length < input.readUInt32BE(0)) return 0;
      const frame = decodeCallFrame(input.subarray(0, input.readUInt32BE(0)));
      if (frame.event === CALL_EVENT.message) receivers[frame.call]?.(frame.payload);
      return input.readUInt32BE(0);
    });
    this.#receivers = receivers;
  }

  /** The user's name is also the client id. */
  call<M extends GrpcMethod>(user: string, method: M, request: GrpcRequest<M>) {
    const [requestType, responseType] = METHODS[method] as unknown as [Type<GrpcRequest<M>>, Type<GrpcResponse<M>>];
    const responses: GrpcResponse<M>[] = [];
    const number = this.#receivers.push((payload) => responses.push(decode(responseType, payload))) - 1;
    const metadata = { ...signedHeaders(user, 'secret'), 'x-mq-client-id': user };
    this.connection.send(encodeCallFrame(number, CALL_EVENT.open, jsonBody({ method, metadata })));
    this.connection.send(encodeCallFrame(number, CALL_EVENT.message, requestType.write(request)));
    return {
      responses,
      status: () => (advanceUntil(() => responses[0]) as GrpcResponse<'Heartbeat'>).status?.code,
      cancel: () => this.connection.send(encodeCallFrame(number, CALL_EVENT.cancel)),
    };
  }

  receive(user: string, name: string) {
    const request = { group: { name }, queue: { topic: { name } }, autoRenew: true, waitMs: POLL_MS };
    return this.call(user, 'ReceiveMessage', request);
  }
}

advanceUntil(() => cluster.problems.length === 0);
