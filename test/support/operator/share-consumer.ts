/**
 * A Kafka share consumer, made of raw requests because no client on npm has one. Like the Java client with its defaults,
 * it fetches up to 500 records, and accepts them all with its next request. If the handler throws, the consumer closes
 * without accepting that batch.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { saslAuthenticate } from '../../../src/protocols/kafka/calls/sasl-authenticate.ts';
import { saslHandshake } from '../../../src/protocols/kafka/calls/sasl-handshake.ts';
import { shareAcknowledge } from '../../../src/protocols/kafka/calls/share-acknowledge.ts';
import { shareFetch } from '../../../src/protocols/kafka/calls/share-fetch.ts';
import { shareGroupHeartbeat } from '../../../src/protocols/kafka/calls/share-group-heartbeat.ts';
import { BATCH_HEADER_BYTES, batchesIn } from '../../../src/records/batch.ts';
import { Records } from '../../../src/records/record.ts';
import { alter, operations, resources } from '../kafka/config-requests.ts';
import { Wire } from '../kafka/wire.ts';
import { ignore, RETRY_MS, splitAddress } from '../stock-clients/client.ts';

export interface ShareOptions {
  /** Each is `host:port`. Any node serves any share group. */
  readonly brokers: readonly string[];
  readonly login: { readonly user: string; readonly password: string } | undefined;
  readonly group: string;
  readonly topic: string;
  readonly lockMs: number;
  handle(value: string | null): void;
}

interface Range {
  readonly firstOffset: number;
  readonly lastOffset: number;
}

const ACCEPT = 1;
const LEAVE = -1;
const FETCH_LIMITS = { minBytes: 1, maxBytes: 10_000_000, maxRecords: 500, batchSize: 500 };
const FETCH_WAIT_MS = 500;

/** The load compresses nothing. A batch may also have records that the consumer has not acquired. */
function* valuesIn(bytes: Uint8Array, acquired: readonly Range[]): Generator<string | null> {
  for (const batch of batchesIn(bytes))
    for (const records = new Records(batch, batch.subarray(BATCH_HEADER_BYTES)); !records.control && records.next(); )
      if (acquired.some(({ firstOffset, lastOffset }) => records.offset >= firstOffset && records.offset <= lastOffset))
        yield records.value && Buffer.from(records.value).toString();
}

function checked<Response extends { readonly errorCode: number }>(what: string, response: Response | null): Response {
  if (response?.errorCode === 0) return response;
  throw new Error(`${what} failed: ${response === null ? 'the connection closed' : `error ${response.errorCode}`}`);
}

export async function connectWire(address: string, login: ShareOptions['login']): Promise<Wire> {
  const { host, port } = splitAddress(address);
  const wire = await Wire.connect(port, host);
  if (login === undefined) return wire;
  try {
    await wire.request(saslHandshake, 1, { mechanism: 'PLAIN' });
    const authBytes = Buffer.from(`\0${login.user}\0${login.password}`);
    checked('SaslAuthenticate', await wire.request(saslAuthenticate, 2, { authBytes }));
    return wire;
  } catch (error) {
    wire.end();
    throw error;
  }
}

export class ShareConsumer {
  readonly #options: ShareOptions;
  readonly #member: { readonly groupId: string; readonly memberId: string };
  #wire: Wire | undefined;
  #connections = 0;
  #memberEpoch = 0;
  #sessionEpoch = 0;
  #assignment = { topicId: '', partitions: [] as readonly number[] };
  /** The records that were handled since the last request, by partition. */
  #handled = new Map<number, readonly Range[]>();
  #isClosing = false;
  #running: Promise<void> | undefined;

  private constructor(options: ShareOptions) {
    this.#options = options;
    this.#member = { groupId: options.group, memberId: crypto.randomUUID() };
  }

  /** Resolves after the first fetch, which gives a new group its start at the end of the topic. */
  static async start(options: ShareOptions): Promise<ShareConsumer> {
    const consumer = new ShareConsumer(options);
    try {
      await consumer.#poll(1);
    } catch (error) {
      await consumer.#leave();
      throw error;
    }
    consumer.#running = consumer.#run();
    return consumer;
  }

  async close(): Promise<void> {
    this.#isClosing = true;
    await this.#running;
  }

  async #run(): Promise<void> {
    while (!this.#isClosing)
      await this.#poll(FETCH_WAIT_MS).catch(() => {
        this.#disconnect();
        return sleep(RETRY_MS);
      });
    await this.#leave();
  }

  async #poll(maxWaitMs: number): Promise<void> {
    const wire = this.#wire ?? (await this.#connect());
    await this.#heartbeat(wire);
    const request = {
      ...this.#nextRequest(),
      ...FETCH_LIMITS,
      maxWaitMs,
      shareAcquireMode: 0,
      forgottenTopicsData: [],
    };
    const { responses } = checked('ShareFetch', await wire.request(shareFetch, 2, request));
    const parts = responses.flatMap(({ partitions }) => partitions);
    try {
      for (const { records, acquiredRecords } of parts)
        for (const value of valuesIn(records ?? new Uint8Array(), acquiredRecords)) this.#options.handle(value);
      this.#handled = new Map(parts.map((part) => [part.partitionIndex, part.acquiredRecords]));
    } catch {
      this.#isClosing = true;
    }
  }

  async #connect(): Promise<Wire> {
    const { brokers, login, group, lockMs } = this.#options;
    const wire = await connectWire(brokers[this.#connections++ % brokers.length] as string, login);
    this.#wire = wire;
    if (this.#connections === 1)
      await alter(wire, resources.GROUP, group, ['share.record.lock.duration.ms', operations.SET, String(lockMs)]);
    return wire;
  }

  async #heartbeat(wire: Wire): Promise<void> {
    const subscription = { rackId: null, subscribedTopicNames: [this.#options.topic] };
    const request = { ...this.#member, ...subscription, memberEpoch: this.#memberEpoch };
    const { memberEpoch, assignment } = checked('the heartbeat', await wire.request(shareGroupHeartbeat, 1, request));
    this.#memberEpoch = memberEpoch;
    if (assignment === null) return;
    const [assigned = { topicId: '', partitions: [] }] = assignment.topicPartitions;
    // The topic was replaced, so the session and the acknowledgements are of no use.
    if (assigned.topicId !== this.#assignment.topicId) this.#forgetSession();
    this.#assignment = assigned;
    if (assigned.partitions.length === 0) throw new Error('the consumer has no partitions');
  }

  /** Advances the session, and accepts the handled records. */
  #nextRequest() {
    const { topicId, partitions: assigned } = this.#assignment;
    const partitions = assigned.map((partitionIndex) => ({
      partitionIndex,
      acknowledgementBatches: (this.#handled.get(partitionIndex) ?? []).map(({ firstOffset, lastOffset }) => ({
        firstOffset,
        lastOffset,
        acknowledgeTypes: [ACCEPT],
      })),
    }));
    this.#handled = new Map();
    const topics = [{ topicId, partitions }];
    return { ...this.#member, shareSessionEpoch: this.#sessionEpoch++, isRenewAck: false, topics };
  }

  /** Closing the session releases the records that were not accepted. */
  async #leave(): Promise<void> {
    const [wire, hasSession] = [this.#wire, this.#sessionEpoch > 0];
    const farewell = { ...this.#member, memberEpoch: LEAVE, rackId: null, subscribedTopicNames: null };
    if (hasSession)
      await wire?.request(shareAcknowledge, 2, { ...this.#nextRequest(), shareSessionEpoch: LEAVE }).catch(ignore);
    await wire?.request(shareGroupHeartbeat, 1, farewell).catch(ignore);
    this.#disconnect();
  }

  #forgetSession(): void {
    this.#sessionEpoch = 0;
    this.#handled = new Map();
  }

  #disconnect(): void {
    this.#wire?.end();
    this.#wire = undefined;
    this.#memberEpoch = 0;
    this.#forgetSession();
  }
}
