/** The state of one remoting connection, as its request handlers see it. */

import { formatHostPort, parseHostPort } from '../../../src/base/host-port.ts';
import { MIB } from '../../../src/model/limits.ts';
import type { PublishedMessage } from '../../../src/model/message.ts';
import type { Topic } from '../../../src/model/topics/topic.ts';
import { spentTimerOf } from '../../../src/protocols/rocketmq/forwarding.ts';
import { type Command, encodeFrame, FLAG, type Outgoing } from '../../../src/protocols/rocketmq/frame.ts';
import { encodeMessage } from '../../../src/protocols/rocketmq/messages.ts';
import {
  groupOfRetryTopic,
  hostHex,
  offsetMessageId,
  physicalOffset,
  TRACING,
  wireName,
} from '../../../src/protocols/rocketmq/names.ts';
import { DELIVERED_FROM, fromTopic } from '../../../src/protocols/rocketmq/records.ts';
import { isPayload } from '../../../src/records/payload.ts';
import { DEAD_LETTER, headerText } from '../../../src/records/properties.ts';
import type { Task } from '../../messaging/task.ts';
import type { Caller } from '../caller.ts';
import { ClientAnswers } from '../client-answers.ts';
import type { ClientAnswer, Member } from '../contract.ts';
import { Filters } from '../filters.ts';
import { checkClientId, type Memberships } from '../memberships.ts';
import { Popper } from '../popping.ts';
import type { Session } from '../session.ts';
import { CheckBacks } from '../transactions.ts';
import { LogReader } from './log-reader.ts';
import { isIpv4, storeAddress } from './nodes.ts';
import { Resets } from './resets.ts';

export interface Exchange extends Pick<Command, 'fields' | 'body'> {
  readonly command: Command;
  readonly caller: Caller;
  readonly peer: Peer;
}

export type Handler = (exchange: Exchange) => Task<Outgoing> | Outgoing;

/** The codes of the requests that the broker sends. */
export const TO_CLIENT = {
  checkTransaction: 39,
  consumersChanged: 40,
  resetOffsets: 220,
  status: 307,
  consume: 309,
  reply: 326,
} as const;
/** Other clients cause pushes, so a client that does not read them is disconnected. */
const UNSENT_BYTES_MAX = 64 * MIB;

export const oneWayFrame = (request: Outgoing): Uint8Array =>
  encodeFrame({ opaque: 0, flag: FLAG.oneWay, binary: false }, request);

export function memberOf({ peer, caller, command: { language, version } }: Exchange, clientId: string): Member {
  return { clientId: checkClientId(clientId), clientAddr: peer.remote, language, version, user: caller.principal.user };
}

/** The readers of a large message share its bytes, and so their checksum. */
const payloadCrcs = new WeakMap<Uint8Array, number>();

export class Peer {
  readonly session: Session;
  readonly memberships: Memberships;
  readonly answers: ClientAnswers<ClientAnswer>;
  readonly reader: LogReader;
  readonly resets: Resets;
  readonly checkBacks = new CheckBacks();
  readonly popper = new Popper();
  readonly filters = new Filters();
  /** The new groups whose routes the client has asked for, each with the monotonic time until which it counts as starting. */
  readonly starting = new Map<string, number>();
  readonly remote: string;
  readonly brokerAddress: string;
  /** See {@link storeAddress}. */
  storeAddress: string;
  storeHostHex: string;
  clientId = '';

  constructor(session: Session) {
    const { advertised } = session.options;
    const { socket } = session.connection;
    const { host = '', port: localPort = 0 } = parseHostPort(socket.local) ?? {};
    // Clients subtract 2 from every address that they are given, also from those in message ids.
    const port = localPort === session.options.vipPort ? localPort + 2 : localPort;
    this.session = session;
    this.memberships = session.memberships;
    this.answers = new ClientAnswers(session);
    this.reader = new LogReader(session);
    this.resets = new Resets(session);
    this.remote = socket.remote;
    this.brokerAddress = formatHostPort(advertised?.host ?? host.replace(/^::ffff:/, ''), advertised?.port ?? port);
    this.storeAddress = this.brokerAddress;
    // Message ids have room only for an IP address.
    this.storeHostHex = hostHex(isIpv4(this.brokerAddress) ? this.brokerAddress : formatHostPort(host, port));
  }

  /** Follows the loss and return of nodes. */
  refreshStoreAddress(): void {
    const address = storeAddress(this);
    if (address === this.storeAddress) return;
    this.storeAddress = address;
    this.storeHostHex = hostHex(address);
  }

  #crcOf(body: Uint8Array): number {
    if (!isPayload(body)) return this.session.tools.crc32(body);
    const crc = payloadCrcs.get(body) ?? this.session.tools.crc32(body);
    payloadCrcs.set(body, crc);
    return crc;
  }

  encode(
    topic: Topic,
    record: PublishedMessage,
    message = fromTopic(topic.name, record),
    added: Record<string, string> = {},
    physical = physicalOffset(topic.partitions[record.partition] ?? 0, record.offset),
  ): Uint8Array[] {
    const origin = message.properties.has('DLQ_ORIGIN_TOPIC') ? this.#originOf(record) : undefined;
    // A forwarded message may have the origin of an earlier retry.
    for (const name in origin) message.properties.delete(name);
    const place = this.session.connection.services.plugins?.intercepts(topic.name) && {
      [DELIVERED_FROM]: String(physical),
    };
    return encodeMessage(message, {
      topic: wireName(topic.name),
      queueId: record.partition,
      offset: record.offset,
      physical,
      storedAt: record.timestamp,
      storeHostHex: this.storeHostHex,
      bodyCrc: this.#crcOf(message.body),
      // Clients need the cluster to reply to a request, and the region to trace a delivery.
      added: {
        CLUSTER: this.session.options.clusterName,
        ...TRACING,
        ...spentTimerOf(message),
        ...origin,
        ...place,
        ...added,
      },
    });
  }

  /** Sends a request that the client has not asked for. */
  push(frame: Uint8Array): void {
    const { connection } = this.session;
    if (connection.unsentBytes < UNSENT_BYTES_MAX) this.session.send(frame);
    else connection.end('the client is not reading');
  }

  /** The properties by which the dashboard resends a dead letter. Only those of pulled messages have them stored. */
  #originOf({ headers }: PublishedMessage): Record<string, string> | undefined {
    const [name = '', partition, offset = ''] = [DEAD_LETTER.topic, DEAD_LETTER.partition, DEAD_LETTER.offset].map(
      (key) => headerText(headers, key),
    );
    const log = this.session.connection.requestContext.metadata.topic(name)?.partitions[Number(partition)];
    if (log === undefined || groupOfRetryTopic(name) !== null || !/^\d{1,15}$/.test(offset)) return undefined;
    const physical = physicalOffset(log, Number(offset));
    return { RETRY_TOPIC: wireName(name), ORIGIN_MESSAGE_ID: offsetMessageId(this.storeHostHex, physical) };
  }
}
