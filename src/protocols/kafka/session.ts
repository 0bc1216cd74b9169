/**
 * Protocol state of one Kafka connection, free of I/O. As in Kafka, requests run one at a time and responses keep their
 * order. Produce requests are pipelined: the next request starts as soon as the batches have been submitted.
 */

import { LOGIN_FRAME_BYTES_MAX } from '../../model/access.ts';
import { assert } from '../../model/assert.ts';
import { type Fault, fault, type Result } from '../../model/faults.ts';
import { CLIENT_ID_CHARS_MAX } from '../../model/limits.ts';
import { hasLeft } from '../../model/metadata/replicas.ts';
import { OPEN_ACCESS, type SessionAccess } from '../../requests/access.ts';
import type { Reply, Request } from '../../requests/request.ts';
import type { ProtocolSession, SessionAction } from '../session.ts';
import { apiVersions } from './calls/api-versions.ts';
import { fetch } from './calls/fetch.ts';
import { metadata } from './calls/metadata.ts';
import { type ProduceResponse, produce } from './calls/produce.ts';
import { buildResponse, decodeRequest, HEAD_BYTES, type Head, measure, readHead } from './codec/frame.ts';
import { Writer } from './codec/writer.ts';
import { errorOf } from './faults.ts';
import { KafkaFetchSession } from './fetch-session.ts';
import type { Steps } from './handler-steps.ts';
import { ProduceSplitter, partKeys, SplitProduceResponse } from './long-produce.ts';
import { serviceOf, tooNew } from './serve/index.ts';
import { partServices } from './serve/produce-parts.ts';
import { isAllowedBeforeLogin, serveBareSasl, serveSaslAuthenticate } from './serve/sasl.ts';
import { type Broker, Disconnect, type Peer, type Service } from './service.ts';
import { TopicNames } from './topic-names.ts';

/** A request that has started and whose response has not been sent. */
interface Running {
  readonly frame: number;
  readonly head: Head;
  /** Undefined if the request was rejected before reaching a handler. */
  readonly call: { readonly service: Service; readonly serving: Steps } | undefined;
  replies: (Reply | undefined)[];
  missing: number;
  /** A request-time quota applies, so the response needs a throttle time. */
  readonly counted: boolean;
  /** The response, held until the throttle time is known. */
  value: unknown;
  /** The request no longer blocks the next one from starting. */
  handedOver: boolean;
  /** Set on completion, and sent after all earlier responses. */
  outcome: Outcome | undefined;
}
/** A request that has not started yet. */
interface Waiting {
  readonly frame: number;
  readonly bytes: Uint8Array;
  readonly counted: boolean;
}
type Outcome =
  | { readonly type: 'answer'; readonly views: readonly Uint8Array[] }
  /** Result of one part of a split Produce request, sent with the last part. Null with acks=0. */
  | { readonly type: 'part'; readonly value: ProduceResponse | null }
  | { readonly type: 'end'; readonly fault: Fault };

const EMPTY: readonly Uint8Array[] = [];
/** Placeholder reply for a produce with acks=0. */
const NO_REPLY: Reply = { call: 'produce', parts: [] };
const THROTTLE: Request = { call: 'throttle' };
const CONTROL_CHARACTERS = /\p{Cc}/gu;

export class KafkaSession implements ProtocolSession {
  readonly headBytes = HEAD_BYTES;
  readonly reportsThrottle = true;
  readonly redirects: boolean;
  readonly leavesOnOutage = true;
  readonly #frameBytesMax: number;
  /** Size limit for one part of a split Produce request. */
  readonly #partBytesMax: number;
  readonly #writer = new Writer();
  readonly #peer: ConnectedPeer;
  readonly #waiting: Waiting[] = [];
  /** In request order. */
  readonly #running: Running[] = [];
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

  take(bytes: Uint8Array, frame: number, counted = false): readonly SessionAction[] {
    this.#waiting.push({ frame, bytes, counted });
    const actions: SessionAction[] = [];
    this.#advance(actions);
    return actions;
  }

  reply(frame: number, index: number, reply: Reply | null): readonly SessionAction[] {
    const running = this.#running.find((one) => one.frame === frame);
    assert(running !== undefined && running.missing > 0, 'received a reply that no request is waiting for');
    running.replies[index] = reply ?? NO_REPLY;
    if (--running.missing > 0) return [];
    const actions: SessionAction[] = [];
    if (running.value === undefined) this.#step(running, actions);
    else this.#applyThrottle(running, reply);
    this.#advance(actions);
    return actions;
  }

  /** Sends completed responses in order, and starts waiting requests until one blocks. */
  #advance(actions: SessionAction[]): void {
    for (;;) {
      this.#flushResponses(actions);
      if (this.#running.at(-1)?.handedOver === false) return;
      const next = this.#waiting.shift();
      if (next === undefined) return;
      this.#begin(next, actions);
    }
  }

  #flushResponses(actions: SessionAction[]): void {
    for (let first = this.#running[0]; first?.outcome !== undefined; first = this.#running[0]) {
      this.#running.shift();
      const { frame, head, outcome } = first;
      if (outcome?.type === 'end') actions.push({ type: 'end', frame, fault: outcome.fault, views: EMPTY });
      else if (outcome?.type === 'part')
        actions.push({ type: 'answer', frame, views: this.#gather(head, outcome.value) });
      else actions.push({ type: 'answer', frame, views: outcome?.views ?? EMPTY });
    }
  }

  /** Accumulates the results of a split Produce request, and encodes the response after the last part. */
  #gather(head: Head, value: ProduceResponse | null): readonly Uint8Array[] {
    this.#splitResponse ??= new SplitProduceResponse();
    const response = this.#splitResponse;
    if (value !== null) response.add(value);
    if (head.key !== partKeys.end) return EMPTY;
    this.#splitResponse = null;
    return value === null ? EMPTY : buildResponse(this.#writer, produce, head, response.whole);
  }

  #begin(next: Waiting, actions: SessionAction[]): void {
    const { frame } = next;
    const head = readHead(next.bytes);
    if (this.#peer.sasl?.bare) {
      const call = { service: serveSaslAuthenticate, serving: serveBareSasl(next.bytes, this.#peer) };
      this.#step(this.#push({ frame, head, call, outcome: undefined }), actions);
      return;
    }
    const rejection = isAllowedBeforeLogin(head.key) ? null : this.#peer.access.rejection;
    const service = head.key < 0 ? this.#partService(head.key) : serviceOf(head.key);
    if (rejection !== null) this.#end(frame, head, rejection);
    else if (service === undefined) this.#end(frame, head, fault('UNKNOWN_CALL', `unsupported API key ${head.key}`));
    else if (!isMember(this.#peer.broker))
      this.#end(frame, head, fault('UNAVAILABLE', 'the node is joining or has left the cluster'));
    else if (!servesNow(this.#peer.broker, head.key))
      this.#end(frame, head, fault('UNAVAILABLE', 'the node is out of service'));
    else if (head.version < service.versions[0] || head.version > service.versions[1])
      this.#wrongVersion(frame, head, service);
    else this.#dispatch(next, head, service, actions);
  }

  #partService(key: number): Service | undefined {
    if (this.#partsDue === 0) return undefined;
    this.#partsDue--;
    return partServices.get(key);
  }

  #dispatch({ frame, bytes, counted }: Waiting, head: Head, service: Service, actions: SessionAction[]): void {
    const opened = decodeRequest(service.call, head.version, bytes);
    if (!opened.ok) {
      this.#end(frame, head, opened.fault);
      return;
    }
    this.#begun = true;
    this.#setClientId(opened.value.client);
    const serving = service.serve(opened.value.request, this.#peer, head.version);
    // Fetch is throttled before it runs, so that a client over its quota gets no records.
    const reportsThrottle = counted && service.call !== fetch;
    this.#step(this.#push({ frame, head, call: { service, serving }, outcome: undefined }, reportsThrottle), actions);
  }

  /**
   * Handles an unsupported version. ApiVersions returns the supported ranges. Other APIs return the error in the
   * nearest supported version. If that version has no top-level error code, the connection closes, because per-item
   * errors would require decoding the request.
   */
  #wrongVersion(frame: number, { key, version, correlation }: Head, { call, versions: [first, last] }: Service): void {
    const asksVersions = call.key === apiVersions.key;
    const nearest = asksVersions || version < first ? first : last;
    const cause = fault(
      'UNSUPPORTED_VERSION',
      `unsupported ${call.name} version ${version}; supported: ${first} to ${last}`,
    );
    const head = { key, version: nearest, correlation };
    if (!call.hasError(nearest)) {
      this.#end(frame, head, cause);
      return;
    }
    const rejection = asksVersions ? tooNew() : { errorCode: errorOf(cause.code), errorMessage: cause.message };
    // Omitted fields get their defaults. The message is encoded only if the version has that field.
    const views = buildResponse(this.#writer, call, head, rejection as never);
    this.#push({ frame, head, call: undefined, outcome: { type: 'answer', views } });
  }

  #end(frame: number, head: Head, cause: Fault): void {
    this.#push({ frame, head, call: undefined, outcome: { type: 'end', fault: cause } });
  }

  #push(
    { frame, head, call, outcome }: Pick<Running, 'frame' | 'head' | 'call' | 'outcome'>,
    counted = false,
  ): Running {
    const running: Running = {
      frame,
      head,
      call,
      outcome,
      counted,
      value: undefined,
      replies: [],
      missing: 0,
      handedOver: true,
    };
    this.#running.push(running);
    return running;
  }

  /** Resumes the handler until it yields more requests or returns its response. */
  #step(running: Running, actions: SessionAction[]): void {
    const { call } = running;
    assert(call !== undefined, 'cannot resume a request that has no handler');
    let step = call.serving.next(running.replies as readonly Reply[]);
    while (step.done !== true && step.value.length === 0) step = call.serving.next([]);
    if (step.done === true) this.#served(running, step.value, actions);
    else this.#ask(running, step.value, call.service, actions);
  }

  #ask(running: Running, requests: readonly Request[], service: Service, actions: SessionAction[]): void {
    running.replies = new Array<Reply | undefined>(requests.length);
    running.missing = requests.length;
    running.handedOver = requests.some(isProduce);
    const last = running.handedOver || !service.readsFrame;
    requests.forEach((request, index) => {
      actions.push({ type: 'ask', frame: running.frame, ask: index, request, last });
    });
  }

  #served(running: Running, value: unknown, actions: SessionAction[]): void {
    running.handedOver = true;
    if (value instanceof Disconnect) running.outcome = { type: 'end', fault: value.fault };
    else if (value instanceof Uint8Array) running.outcome = { type: 'answer', views: [value] };
    else if (!running.counted) this.#complete(running, value);
    else {
      running.value = value;
      running.missing = 1;
      actions.push({ type: 'ask', frame: running.frame, ask: 0, request: THROTTLE, last: true });
    }
  }

  /** Completes a response with the larger of the byte-rate and request-time throttles. */
  #applyThrottle(running: Running, reply: Reply | null): void {
    const value = running.value as { readonly throttleTimeMs?: number } | null;
    const throttleMs = reply?.call === 'throttle' ? reply.throttleMs : 0;
    const throttleTimeMs = Math.max(value?.throttleTimeMs ?? 0, throttleMs);
    this.#complete(running, value === null ? null : { ...value, throttleTimeMs });
  }

  #complete(running: Running, value: unknown): void {
    const { call, head } = running;
    assert(call !== undefined, 'cannot complete a request that has no handler');
    if (head.key < 0) {
      running.outcome = { type: 'part', value: value as ProduceResponse | null };
      return;
    }
    const views = value === null ? EMPTY : buildResponse(this.#writer, call.service.call, head, value as never);
    running.outcome = { type: 'answer', views };
  }

  /**
   * Stores the client id, truncated and with control characters replaced, because it appears in logs and CLI output.
   */
  #setClientId(client: string): void {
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

const isProduce = (request: Request): boolean => request.call === 'produce';

/** A node that is out of service only names the other brokers, unless they share its address. */
const servesNow = ({ topology }: Broker, key: number): boolean =>
  !topology?.metadata.outage || (!topology.relays && (key === metadata.key || isAllowedBeforeLogin(key)));

/** A connection from before the node knew its cluster would report wrong cluster and topic ids. */
function isMember({ cluster: id, topology }: Broker): boolean {
  if (topology === undefined) return true;
  const { cluster, node } = topology.metadata;
  return cluster.info.formed && cluster.info.id === id && !hasLeft(cluster, node);
}
