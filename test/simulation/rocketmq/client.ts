/** A RocketMQ remoting client for the simulation. It connects to a random node whenever it has no connection. */
import { jsonBody } from '../../../src/protocols/rocketmq/fields.ts';
import { type Command, decodeFrame, encodeFrame, FLAG } from '../../../src/protocols/rocketmq/frame.ts';
import { decodeProperties, encodeProperties } from '../../../src/protocols/rocketmq/messages.ts';
import { Reader } from '../../../src/protocols/rocketmq/reader.ts';
import type { Task } from '../../../src/testing/simulation/cluster.ts';
import { Connection, lengthPrefixed } from '../cluster/connection.ts';
import type { Run } from '../cluster/run.ts';

export const ROCKETMQ_PORT = 9876;

export const REQUEST = {
  pull: 11,
  queryOffset: 14,
  commitOffset: 15,
  heartbeat: 34,
  unregister: 35,
  sendBack: 36,
  endTransaction: 37,
  members: 38,
  checkTransaction: 39,
  lock: 41,
  unlock: 42,
  send: 310,
  recall: 370,
  pop: 200_050,
  ack: 200_051,
} as const;
export const STATUS = { ok: 0, offsetMoved: 21, notFound: 22, staleHandle: 208, pollTimeout: 210 } as const;
const PULL_FLAGS = { suspend: 2, subscription: 4 } as const;

type Header = Readonly<Record<string, string | number | boolean>>;

export interface Message {
  readonly offset: number;
  /** The commit log offset, by which a consumer sends the message back. */
  readonly physical: string;
  readonly reconsumeTimes: number;
  readonly body: string;
  readonly properties: ReadonlyMap<string, string>;
}

export function messagesOf({ body }: Command): Message[] {
  const messages: Message[] = [];
  for (const reader = new Reader(body); reader.remaining > 0; ) {
    const fixed = reader.bytes(84);
    const text = reader.text(reader.int32());
    reader.skip(reader.byte());
    messages.push({
      offset: Number(fixed.readBigInt64BE(20)),
      physical: String(fixed.readBigInt64BE(28)),
      reconsumeTimes: fixed.readInt32BE(72),
      body: text,
      properties: decodeProperties(reader.text(reader.uint16())),
    });
  }
  return messages;
}

export class Client {
  /** Receives the requests that the broker sends. */
  onRequest: (request: Command) => void = () => undefined;
  readonly #run: Run;
  readonly #name: string;
  readonly #responses = new Map<number, Command>();
  #connection: Connection | null = null;
  #opaque = 0;

  constructor(run: Run, name: string) {
    this.#run = run;
    this.#name = name;
  }

  /** Sends a request once. Null if no response arrives. An object is sent as JSON. */
  *request(name: keyof typeof REQUEST, fields: Header, content: string | object = ''): Task<Command | null> {
    const opaque = ++this.#opaque;
    const body = typeof content === 'string' ? Buffer.from(content) : jsonBody(content);
    if (!this.#connection?.open) this.#connection = this.#connect();
    this.#connection.send(encodeFrame({ opaque, flag: 0, binary: false }, { code: REQUEST[name], fields, body }));
    yield* this.#connection.expect(() => this.#responses.has(opaque));
    const response = this.#responses.get(opaque) ?? null;
    this.#responses.delete(opaque);
    this.#run.cluster.trace(
      `${this.#name} ${name} ${JSON.stringify(fields)} ${body}: ${response?.code} ${response?.remark}`,
    );
    return response;
  }

  /** Null unless the request succeeded. */
  *attempt(...request: Parameters<Client['request']>): Task<Command | null> {
    const response = yield* this.request(...request);
    return response?.code === STATUS.ok ? response : null;
  }

  /** Sends to queue 0. */
  *send(topic: string, body: string, properties: Record<string, string> = {}): Task<Command | null> {
    return yield* this.attempt(
      'send',
      { a: topic, b: topic, e: 0, i: encodeProperties(Object.entries(properties)) },
      body,
    );
  }

  /** Pulls queue 0 with a short long poll. Null if the pull failed. */
  *pull(topic: string, queueOffset: number): Task<{ messages: Message[]; next: number } | null> {
    const sysFlag = PULL_FLAGS.suspend | PULL_FLAGS.subscription;
    const place = { consumerGroup: 'readers', topic, queueId: 0, queueOffset };
    const response = yield* this.request('pull', { ...place, maxMsgNums: 8, sysFlag, suspendTimeoutMillis: 500 });
    this.#run.check(response?.code !== STATUS.offsetMoved, `offset ${queueOffset} of ${topic} is out of range`);
    if (response === null || !response.fields.has('nextBeginOffset')) return null;
    return { messages: messagesOf(response), next: response.fields.count('nextBeginOffset') };
  }

  #connect(): Connection {
    const handle = (frame: Buffer): void => {
      const command = decodeFrame(frame);
      if (command.flag & FLAG.response) this.#responses.set(command.opaque, command);
      else this.onRequest(command);
    };
    return new Connection(this.#run, ROCKETMQ_PORT, lengthPrefixed(handle));
  }
}

/** Passes each message of a topic's queue 0 to `handle`, in the background and for the rest of the run. */
export function follow(run: Run, topic: string, handle: (message: Message) => void): void {
  const client = new Client(run, `reader of ${topic}`);
  function* read(): Task {
    for (let offset = 0; ; ) {
      const { messages, next } = yield* run.retry(() => client.pull(topic, offset));
      for (const message of messages) handle(message);
      offset = next;
    }
  }
  run.cluster.spawn(read());
}
