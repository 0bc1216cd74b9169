/**
 * Protocol state of one Kafka connection, free of I/O. As in Kafka, requests run one at a time and responses keep their
 * order. Only consecutive Produce requests run concurrently.
 */

import { assert } from '../../base/assert.ts';
import { readInt16 } from '../../base/bytes.ts';
import { LOGIN_FRAME_BYTES_MAX } from '../../model/access/access.ts';
import { type Fault, fault, type Result } from '../../model/faults.ts';
import { CLIENT_ID_CHARS_MAX } from '../../model/limits.ts';
import { hasLeft } from '../../model/metadata/replicas.ts';
import type { Reply, Request } from '../../requests/request.ts';
import { OPEN_ACCESS, type SessionAccess } from '../../requests/session-access.ts';
import type { ProduceCall, ProtocolSession, SessionAction } from '../session.ts';
import { apiVersions } from './calls/api-versions.ts';
import { fetch } from './calls/fetch.ts';
import { metadata } from './calls/metadata.ts';
import { produce } from './calls/produce.ts';
import {
  buildResponse,
  decodeRequest,
  HEAD_BYTES,
  type Head,
  KEY_AT,
  malformed,
  measure,
  readHead,
} from './codec/frame.ts';
import { Writer } from './codec/writer.ts';
import { errorOf } from './faults.ts';
import { KafkaFetchSession } from './fetch-session.ts';
import type { Steps } from './handler-steps.ts';
import { ProduceSplitter, partKeys, SplitProduceResponse } from './long-produce.ts';
import { readProduce } from './produce-codec.ts';
import { serviceOf, tooNew } from './serve/index.ts';
import { KafkaProduceCall } from './serve/produce.ts';
import { producePart } from './serve/produce-parts.ts';
import { isAllowedBeforeLogin, serveBareSasl, serveSaslAuthenticate } from './serve/sasl.ts';
import { type Broker, Disconnect, type Peer, type Service } from './service.ts';
import { TopicNames } from './topic-names.ts';

/** The request that is being served. */
interface Running {
  readonly frame: number;
  readonly head: Head;
  readonly service: Service;
  readonly serving: Steps;
  replies: (Reply | undefined)[];
  missing: number;
  /** A request-time quota applies, so the response needs a throttle time. */
  readonly counted: boolean;
  /** The response, held until the throttle time is known. */
  value: unknown;
}

const EMPTY: readonly Uint8Array[] = [];
const THROTTLE: Request = { call: 'throttle' };
const CONTROL_CHARACTERS = /\p{Cc}/gu;

export class KafkaSession implements ProtocolSession {
  readonly headBytes = HEAD_BYTES;
  readonly isSerial = true;
  readonly lacksGreeting = true;
  readonly reportsThrottle = true;
  readonly redirects: boolean;
  readonly leavesOnOutage = true;
  readonly #frameBytesMax: number;
  /** Size limit for one part of a split Produce request. */
  readonly #partBytesMax: number;
  readonly #writer = new Writer();
  readonly #peer: ConnectedPeer;
  #running: Running | null = null;
  #begun = false;
  /**
   * Parts emitted by the splitter and not yet processed. Prevents clients from using the pseudo API keys themselves.
   */
  #partsDue = 0;
  #splitResponse: SplitProduceResponse | null = null;

  constructor(broker: Broker, frameBytesMax: number, partBytesMax = frameBytesMax) {
    this.redirects = !broker.topology?.relays;
    this.#frameBytesMax = frameBytesMax;
    this.#partBytesMax = partBytesMax;
    this.#peer = new ConnectedPeer(broker);
  }

  get client(): string {
    return this.#peer.client;
  }

  get established(): boolean {
    return this.#begun;
  }

  useAccess(access: SessionAccess): void {
    this.#peer.access = access;
  }

  measure(head: Uint8Array): Result<number> {
    if (this.#peer.access.user === undefined) return measure(head, LOGIN_FRAME_BYTES_MAX);
    return measure(head, this.#partsDue > 0 ? this.#partBytesMax : this.#frameBytesMax);
  }

  splitter(head: Uint8Array): ProduceSplitter | null {
    if (this.#peer.access.user === undefined) return null;
    const onPart = (): void => {
      this.#partsDue++;
    };
    return ProduceSplitter.of(head, this.#frameBytesMax, onPart, this.#partBytesMax);
  }

  /** Kafka has no response for an invalid frame; the connection just closes. */
  refuse(): readonly Uint8Array[] {
    return EMPTY;
  }

  rest(): void {
    this.#writer.rest();
  }

  /** Includes the parts of a split request, whose keys are negative. */
  isProduce(frame: Uint8Array): boolean {
    return readInt16(frame, KEY_AT) <= produce.key && !this.#peer.sasl?.bare;
  }

  /** Produce responses have no top-level error code, so a request that cannot be served closes the connection. */
  produce(bytes: Uint8Array): ProduceCall {
    const head = readHead(bytes);
    const isPart = head.key < 0;
    const isKnown = !isPart || (this.#partsDue > 0 && Object.values<number>(partKeys).includes(head.key));
    if (isPart && this.#partsDue > 0) this.#partsDue--;
    const rejection = this.#rejection(head, isKnown) ?? checkVersion(head, produce, produce.versions);
    if (rejection !== null) return closing(rejection);
    const frame = readProduce(head, bytes);
    if (frame === null) return closing(malformed(produce, head.version));
    this.#establish(frame.client);
    if (!isPart) return new KafkaProduceCall(frame, this.#peer);
    const response = this.#splitResponse ?? new SplitProduceResponse();
    this.#splitResponse = head.key === partKeys.end ? null : response;
    return producePart(frame, this.#peer, response);
  }

  take(bytes: Uint8Array, frame: number, counted = false): readonly SessionAction[] {
    assert(this.#running === null, 'the previous request has no response yet');
    const head = readHead(bytes);
    if (this.#peer.sasl?.bare)
      return this.#begin(frame, head, serveSaslAuthenticate, serveBareSasl(bytes, this.#peer), false);
    const service = serviceOf(head.key);
    const rejection = this.#rejection(head, service !== undefined);
    if (rejection !== null || service === undefined) return end(frame, rejection as Fault);
    const wrongVersion = checkVersion(head, service.call, service.versions);
    if (wrongVersion !== null) return this.#wrongVersion(frame, head, service, wrongVersion);
    const opened = decodeRequest(service.call, head.version, bytes);
    if (!opened.ok) return end(frame, opened.fault);
    this.#establish(opened.value.client);
    const serving = service.serve(opened.value.request, this.#peer, head.version);
    // Fetch is throttled before it runs, so that a client over its quota gets no records.
    return this.#begin(frame, head, service, serving, counted && service.call !== fetch);
  }

  reply(frame: number, index: number, reply: Reply | null): readonly SessionAction[] {
    const running = this.#running;
    assert(running?.frame === frame && running.missing > 0, 'received a reply that no request is waiting for');
    running.replies[index] = reply ?? undefined;
    if (--running.missing > 0) return [];
    return running.value === undefined ? this.#step(running) : this.#applyThrottle(running, reply);
  }

  /** Why the connection must close instead of serving a request, if it must. */
  #rejection({ key }: Head, isKnown: boolean): Fault | null {
    const { access, broker } = this.#peer;
    const rejection = isAllowedBeforeLogin(key) ? null : access.rejection;
    if (rejection !== null) return rejection;
    if (!isKnown) return fault('UNKNOWN_CALL', `unsupported API key ${key}`);
    if (!isMember(broker)) return fault('UNAVAILABLE', 'the node is joining or has left the cluster');
    return servesNow(broker, key) ? null : fault('UNAVAILABLE', 'the node is out of service');
  }

  /**
   * Handles an unsupported version. ApiVersions returns the supported ranges. Other APIs return the error in the
   * nearest supported version. If that version has no top-level error code, the connection closes, because per-item
   * errors would require decoding the request.
   */
  #wrongVersion(
    frame: number,
    { version, correlation }: Head,
    { call, versions }: Service,
    cause: Fault,
  ): SessionAction[] {
    const asksVersions = call.key === apiVersions.key;
    const nearest = asksVersions || version < versions[0] ? versions[0] : versions[1];
    if (!call.hasError(nearest)) return end(frame, cause);
    const rejection = asksVersions ? tooNew() : { errorCode: errorOf(cause.code), errorMessage: cause.message };
    // Omitted fields get their defaults. The message is encoded only if the version has that field.
    const views = buildResponse(this.#writer, call, { version: nearest, correlation }, rejection as never);
    return [{ type: 'answer', frame, views }];
  }

  #begin(frame: number, head: Head, service: Service, serving: Steps, counted: boolean): SessionAction[] {
    this.#running = { frame, head, service, serving, counted, value: undefined, replies: [], missing: 0 };
    return this.#step(this.#running);
  }

  /** Resumes the handler until it yields more requests or returns its response. */
  #step(running: Running): SessionAction[] {
    let step = running.serving.next(running.replies as readonly Reply[]);
    while (step.done !== true && step.value.length === 0) step = running.serving.next([]);
    if (step.done !== true) return this.#ask(running, step.value);
    const { value } = step;
    if (!running.counted || value instanceof Disconnect || value instanceof Uint8Array)
      return this.#complete(running, value);
    running.value = value;
    return this.#ask(running, [THROTTLE]);
  }

  #ask(running: Running, requests: readonly Request[]): SessionAction[] {
    running.replies = new Array<Reply | undefined>(requests.length);
    running.missing = requests.length;
    return requests.map((request, ask) => ({ type: 'ask', frame: running.frame, ask, request }));
  }

  /** Completes a response with the larger of the byte-rate and request-time throttles. */
  #applyThrottle(running: Running, reply: Reply | null): SessionAction[] {
    const value = running.value as { readonly throttleTimeMs?: number } | null;
    const throttleMs = reply?.call === 'throttle' ? reply.throttleMs : 0;
    const throttleTimeMs = Math.max(value?.throttleTimeMs ?? 0, throttleMs);
    return this.#complete(running, value === null ? null : { ...value, throttleTimeMs });
  }

  #complete({ frame, head, service }: Running, value: unknown): SessionAction[] {
    this.#running = null;
    if (value instanceof Disconnect) return end(frame, value.fault);
    if (value instanceof Uint8Array) return [{ type: 'answer', frame, views: [value] }];
    const views = value === null ? EMPTY : buildResponse(this.#writer, service.call, head, value as never);
    return [{ type: 'answer', frame, views }];
  }

  /** Stores the client id, truncated and with control characters replaced, because it appears in logs and CLI output. */
  #establish(client: string): void {
    this.#begun = true;
    if (client !== this.#peer.client)
      this.#peer.client = client.slice(0, CLIENT_ID_CHARS_MAX).replaceAll(CONTROL_CHARACTERS, '?');
  }
}

/** Creates the topic cache and fetch session lazily, to keep idle connections small. */
class ConnectedPeer implements Peer {
  readonly broker: Broker;
  client = '';
  access = OPEN_ACCESS;
  sasl: Peer['sasl'] = null;
  #topics: TopicNames | null = null;
  #session: KafkaFetchSession | null = null;

  constructor(broker: Broker) {
    this.broker = broker;
  }

  get topics(): TopicNames {
    this.#topics ??= new TopicNames(this.broker.cluster, this.broker.memoryEpoch, this.broker.topology?.metadata);
    return this.#topics;
  }

  get fetchSession(): KafkaFetchSession {
    this.#session ??= new KafkaFetchSession();
    return this.#session;
  }
}

const end = (frame: number, cause: Fault): SessionAction[] => [{ type: 'end', frame, fault: cause, views: EMPTY }];
const closing = (cause: Fault): ProduceCall => ({ request: null, respond: () => ({ views: EMPTY, fault: cause }) });

function checkVersion({ version }: Head, { name }: Service['call'], versions: Service['versions']): Fault | null {
  if (version >= versions[0] && version <= versions[1]) return null;
  return fault(
    'UNSUPPORTED_VERSION',
    `unsupported ${name} version ${version}; supported: ${versions[0]} to ${versions[1]}`,
  );
}

/** A node that is out of service only names the other brokers, unless they share its address. */
const servesNow = ({ topology }: Broker, key: number): boolean =>
  !topology?.metadata.outage || (!topology.relays && (key === metadata.key || isAllowedBeforeLogin(key)));

/** A connection from before the node knew its cluster would report wrong cluster and topic ids. */
function isMember({ cluster: id, topology }: Broker): boolean {
  if (topology === undefined) return true;
  const { cluster, node } = topology.metadata;
  return cluster.info.formed && cluster.info.id === id && !hasLeft(cluster, node);
}
