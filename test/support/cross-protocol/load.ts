/** Numbered messages from a client of each protocol on each node, and the check of what they all received. */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Client } from '../../../src/client/index.ts';
import { messageValue, Observed } from '../../../src/testing/chaos/history.ts';
import type { TestNode } from '../../../src/testing/test-node.ts';
import { CLIENTS, type Message, namesOf, type ProtocolClient } from './clients.ts';
import { PARTITIONS, PROTOCOLS, type Protocol, TOPIC } from './cluster.ts';

/** Each client has one sender per key, with one message in flight unless the load is strict. */
const KEYS = ['a', 'b', 'c', 'd'];
const PAYLOAD_BYTES = 1_024;
const STALL_MS_MAX = 60_000;
/** How often a pausing sender checks whether the test waits for it. */
const NAP_MS = 1_000;
/** The idempotent producer and QoS 2. The retries of the other clients may store a message twice. */
const EXACTLY_ONCE: readonly Protocol[] = ['native', 'mqtt'];

/** In a strict load, these clients send several messages without waiting, and their order must hold all the same. */
const PIPELINED: readonly Protocol[] = ['native', 'kafka', 'mqtt', 'amqp'];
const PIPELINED_MESSAGES = 4;

export interface LoadOptions {
  readonly clients?: typeof CLIENTS;
  readonly timeoutMs?: number;
  /** Fails for any error, repeat or reordering at a client that is not excused. */
  readonly isStrict?: boolean;
}

const payloadOf = (id: string): Buffer => Buffer.alloc(PAYLOAD_BYTES, id);

export class Peer {
  readonly protocol: Protocol;
  readonly node: TestNode;
  readonly name: string;
  readonly acknowledged: string[] = [];
  readonly received = new Observed();
  /** By key, when the latest acknowledged message was sent. */
  readonly lastSentAt = new Map<string, number>();
  /** The longest waits since they were last reset. That for an acknowledgement includes failed attempts. */
  slowest = { ackMs: 0, deliveryMs: 0 };
  failedSends = 0;
  damaged = 0;
  lastError = 'none';
  /** Set while the client's own node restarts. */
  isExcused = false;
  /** The messages that it could not acknowledge while it was excused. Each may come once more, also in a later step. */
  readonly unacknowledged = new Set<string>();
  /** What the client noticed while it was not excused. */
  readonly incidents: { readonly id: string; readonly text: string }[] = [];

  constructor(protocol: Protocol, node: TestNode, isWorker = false) {
    this.protocol = protocol;
    this.node = node;
    this.name = namesOf(protocol, { node, isWorker }).name;
  }

  receive(id: string): void {
    const anomaly = this.received.add(id);
    if (anomaly !== null && !this.unacknowledged.delete(id)) this.notice(`${id} was ${anomaly}`, id);
  }

  notice(what: string, id = ''): void {
    if (!this.isExcused) this.incidents.push({ id, text: `${new Date().toISOString()} ${what}` });
  }

  /** @param doubtful messages that their senders may have stored twice or late. */
  failures(doubtful: ReadonlySet<string> = new Set()): string[] {
    const texts = this.incidents.filter(({ id }) => !doubtful.has(id)).map(({ text }) => text);
    return texts.length === 0
      ? []
      : [[`${this.name} had ${texts.length} incidents`, ...texts.slice(0, 3)].join('\n    ')];
  }
}

export class Load {
  readonly peers: Peer[];
  /** The errors that clients reported, one per line. */
  readonly errors: string[] = [];
  readonly #acknowledgedAt = new Map<string, number>();
  readonly #senders: Promise<void>[] = [];
  readonly #clients: ProtocolClient[] = [];
  readonly #options: Required<LoadOptions>;
  /** The messages of excused clients whose retries are not deduplicated. */
  readonly #doubtful = new Set<string>();
  #isRunning = true;
  /** When `progress` last asked each sender for a new message. */
  #askedAt = 0;

  constructor(
    nodes: readonly TestNode[],
    { clients = CLIENTS, timeoutMs = 3_000, isStrict = false }: LoadOptions = {},
  ) {
    this.#options = { clients, timeoutMs, isStrict };
    this.peers = PROTOCOLS.flatMap((protocol) => nodes.map((node) => new Peer(protocol, node)));
  }

  /** @param rate messages per second of all senders together, while none of them is held up. */
  async start(rate: number): Promise<void> {
    const connected: { peer: Peer; client: ProtocolClient }[] = [];
    // One at a time, because a new node loads each protocol on first use. On a slow machine, simultaneous logins time out.
    for (const peer of this.peers) connected.push({ peer, client: await this.#connect(peer) });
    const intervalMs = (1_000 * this.peers.length * KEYS.length) / rate;
    for (const { peer, client } of connected)
      for (const key of KEYS) this.#senders.push(this.#send(peer, client, key, this.#senders.length, intervalMs));
  }

  async #connect(peer: Peer): Promise<ProtocolClient> {
    const client = await this.#options.clients[peer.protocol]({
      node: peer.node,
      timeoutMs: this.#options.timeoutMs,
      onMessage: (message) => this.#receive(peer, message),
      onError: (error) => this.#recordError(peer, error),
      rocketmq: {
        onAckFailed: ({ headers: { id = '' } }) => {
          this.errors.push(`${new Date().toISOString()} ${peer.name}: could not acknowledge ${id}`);
          if (peer.isExcused) peer.unacknowledged.add(id);
        },
      },
    });
    this.#clients.push(client);
    return client;
  }

  /** Waits until every sender has a new message acknowledged and every client has caught up. Returns the failures. */
  async progress(): Promise<string[]> {
    this.#askedAt = performance.now();
    const stalled = await waitForAll(this.peers, 'cannot send', (peer) =>
      KEYS.every((key) => this.#hasProgressed(peer, key)),
    );
    return stalled.length > 0 ? stalled : this.#catchUp();
  }

  #hasProgressed(peer: Peer, key: string): boolean {
    return (peer.lastSentAt.get(key) ?? 0) > this.#askedAt;
  }

  /** Stops sending, and checks the log and the clients against the acknowledgements. Returns the failures. */
  async finish(admin: Client): Promise<string[]> {
    this.#isRunning = false;
    await Promise.race([Promise.all(this.#senders), sleep(this.#options.timeoutMs)]);
    const failures = await this.#catchUp();
    const stored = await readLog(admin);
    const expected = [...this.#acknowledgedAt.keys()];
    const rows = this.peers.map(({ name, protocol, acknowledged, received, failedSends, damaged }) => {
      const own = new Set(acknowledged);
      const log = new Observed();
      for (const id of stored) if (own.has(id)) log.add(id);
      const { lost, duplicated, reordered } = log.anomalies(acknowledged);
      const { lost: missed, duplicated: repeated } = received.anomalies(expected);
      if (lost > 0) failures.push(`the log lacks ${lost} messages of ${name}, such as ${log.missing(acknowledged)[0]}`);
      if (reordered > 0) failures.push(`the log has ${reordered} messages of ${name} out of order`);
      if (duplicated > 0 && EXACTLY_ONCE.includes(protocol))
        failures.push(`the log has ${duplicated} duplicates of ${name}`);
      if (missed > 0) failures.push(`${name} missed ${missed} messages, such as ${received.missing(expected)[0]}`);
      if (damaged > 0) failures.push(`${name} received ${damaged} damaged messages`);
      return [
        name,
        { acknowledged: own.size, failedSends, lost, duplicated, received: received.values.size, missed, repeated },
      ];
    });
    console.table(Object.fromEntries(rows));
    if (this.#options.isStrict) failures.push(...this.peers.flatMap((peer) => peer.failures(this.#doubtful)));
    return failures;
  }

  async close(): Promise<void> {
    this.#isRunning = false;
    await Promise.allSettled(this.#clients.map((client) => client.close()));
  }

  /** A failed message is not sent again, so duplicates come only from client libraries or the broker. */
  async #send(peer: Peer, client: ProtocolClient, key: string, sender: number, intervalMs: number): Promise<void> {
    let waitingSince: number | undefined;
    const sendOne = async (id: string): Promise<void> => {
      const sentAt = performance.now();
      waitingSince ??= sentAt;
      try {
        await client.send({ key, payload: payloadOf(id), headers: { id } });
        this.#acknowledgedAt.set(id, performance.now());
        peer.acknowledged.push(id);
        peer.lastSentAt.set(key, sentAt);
        peer.slowest.ackMs = Math.max(peer.slowest.ackMs, performance.now() - Math.min(sentAt, waitingSince ?? sentAt));
        waitingSince = undefined;
      } catch (error) {
        peer.failedSends++;
        this.#recordError(peer, error as Error);
      }
      if (peer.isExcused && !EXACTLY_ONCE.includes(peer.protocol)) this.#doubtful.add(id);
    };
    const window = this.#options.isStrict && PIPELINED.includes(peer.protocol) ? PIPELINED_MESSAGES : 1;
    const inFlight: Promise<void>[] = [];
    for (let sequence = 0; this.#isRunning; sequence++) {
      inFlight.push(sendOne(messageValue(sender, sequence)));
      await this.#pause(peer, key, intervalMs * (0.5 + Math.random()));
      if (inFlight.length === window) await inFlight.shift();
    }
    await Promise.all(inFlight);
  }

  /** Ends early if `progress` or `finish` waits for the sender, so that a low rate does not prolong the test. */
  async #pause(peer: Peer, key: string, pauseMs: number): Promise<void> {
    for (let leftMs = pauseMs; leftMs > 0; leftMs -= NAP_MS) {
      await sleep(Math.min(leftMs, NAP_MS));
      if (!this.#isRunning || !this.#hasProgressed(peer, key)) return;
    }
  }

  #receive(peer: Peer, { payload, headers: { id = '' } }: Message): void {
    if (id === 'end') return;
    const acknowledgedAt = this.#acknowledgedAt.get(id);
    if (acknowledgedAt !== undefined && !peer.received.values.has(id))
      peer.slowest.deliveryMs = Math.max(peer.slowest.deliveryMs, performance.now() - acknowledgedAt);
    if (payload.equals(payloadOf(id))) peer.receive(id);
    else peer.damaged++;
  }

  #recordError(peer: Peer, error: Error): void {
    peer.lastError = String(error);
    peer.notice(peer.lastError);
    this.errors.push(`${new Date().toISOString()} ${peer.name}: ${error}`);
  }

  #catchUp(): Promise<string[]> {
    const newestFirst = [...this.#acknowledgedAt.keys()].reverse();
    return waitForAll(this.peers, 'has not caught up', ({ received }) =>
      newestFirst.every((id) => received.values.has(id)),
    );
  }
}

/** Returns a failure for each client that is not done in time. */
export async function waitForAll(
  peers: readonly Peer[],
  problem: string,
  isDone: (peer: Peer) => boolean,
): Promise<string[]> {
  let waiting = peers;
  for (const deadline = performance.now() + STALL_MS_MAX; waiting.length > 0 && performance.now() < deadline; ) {
    await sleep(100);
    waiting = waiting.filter((peer) => !isDone(peer));
  }
  return waiting.map(
    ({ name, lastError }) => `${name} ${problem} after ${STALL_MS_MAX / 1_000} s; its last error: ${lastError}`,
  );
}

/** Appends an end marker to each partition, and returns the ids of the messages before the markers. */
async function readLog(client: Client): Promise<string[]> {
  const marker = { topic: TOPIC, key: 'end', value: payloadOf('end'), headers: { id: 'end' } };
  await client.producer().sendBatch(Array.from({ length: PARTITIONS }, (_, partition) => ({ ...marker, partition })));
  const ids: string[] = [];
  let open = PARTITIONS;
  for await (const message of client.reader({ topic: TOPIC })) {
    const id = message.header('id') ?? '';
    if (id !== 'end') ids.push(id);
    else if (--open === 0) break;
  }
  return ids;
}
