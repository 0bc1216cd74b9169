/** The state of one remoting connection, as its request handlers see it. */
import { formatHostPort, parseHostPort } from '../../../src/model/host-port.ts';
import { CLIENT_ID_CHARS_MAX } from '../../../src/model/limits.ts';
import type { PublishedMessage } from '../../../src/model/message.ts';
import type { Topic } from '../../../src/model/topic.ts';
import { invalid } from '../../../src/protocols/rocketmq/errors.ts';
import { type Command, encodeFrame, FLAG, type Outgoing } from '../../../src/protocols/rocketmq/frame.ts';
import { encodeMessage } from '../../../src/protocols/rocketmq/messages.ts';
import { hostHex, physicalOffset, wireName } from '../../../src/protocols/rocketmq/names.ts';
import { fromRecord } from '../../../src/protocols/rocketmq/records.ts';
import type { Task } from '../../messaging/task.ts';
import type { Caller } from '../caller.ts';
import { Filters } from '../filters.ts';
import { Memberships } from '../memberships.ts';
import { Popper } from '../popping.ts';
import type { Member } from '../registry.ts';
import type { Session } from '../session.ts';
import { CheckBacks } from '../transactions.ts';
import { LogReader } from './log-reader.ts';

export interface Exchange extends Pick<Command, 'fields' | 'body'> {
  readonly command: Command;
  readonly caller: Caller;
  readonly peer: Peer;
}

export type Handler = (exchange: Exchange) => Task<Outgoing> | Outgoing;

/** The codes of the requests that the broker sends. */
export const TO_CLIENT = { checkTransaction: 39, consumersChanged: 40, resetOffsets: 220, reply: 326 } as const;

export const oneWayFrame = (request: Outgoing): Uint8Array =>
  encodeFrame({ opaque: 0, flag: FLAG.oneWay, binary: false }, request);

export function checkClientId(clientId: string): string {
  if (clientId === '' || clientId.length > CLIENT_ID_CHARS_MAX)
    throw invalid(`the client id has ${clientId.length} characters; expected 1 to ${CLIENT_ID_CHARS_MAX}`);
  return clientId;
}

export function memberOf({ peer, caller, command: { language, version } }: Exchange, clientId: string): Member {
  return { clientId: checkClientId(clientId), clientAddr: peer.remote, language, version, user: caller.principal.user };
}

export class Peer {
  readonly session: Session;
  readonly memberships: Memberships;
  readonly reader: LogReader;
  readonly checkBacks = new CheckBacks();
  readonly popper = new Popper();
  readonly filters = new Filters();
  readonly remote: string;
  readonly brokerAddress: string;
  readonly storeHostHex: string;
  clientId = '';

  constructor(session: Session) {
    const { advertised } = session.options;
    const { socket } = session.connection;
    const { host = '', port = 0 } = parseHostPort(socket.local) ?? {};
    this.session = session;
    this.memberships = new Memberships(session);
    this.reader = new LogReader(session);
    this.remote = socket.remote;
    this.brokerAddress = formatHostPort(advertised?.host ?? host.replace(/^::ffff:/, ''), advertised?.port ?? port);
    // Message ids have room only for an IP address.
    this.storeHostHex = hostHex(/^[\d.:]+$/.test(this.brokerAddress) ? this.brokerAddress : socket.local);
  }

  encode(
    topic: Topic,
    record: PublishedMessage,
    message = fromRecord(record),
    added: Record<string, string> = {},
  ): Uint8Array {
    return encodeMessage(message, {
      topic: wireName(topic.name),
      queueId: record.partition,
      offset: record.offset,
      physical: physicalOffset(topic.partitions[record.partition] ?? 0, record.offset),
      storedAt: record.timestamp,
      storeHostHex: this.storeHostHex,
      bodyCrc: this.session.tools.crc32(message.body),
      // Clients need the cluster to reply to a request, and the region to trace a delivery.
      added: { CLUSTER: this.session.options.clusterName, MSG_REGION: 'DefaultRegion', ...added },
    });
  }

  /** A consumer that joined before its topic existed starts at the beginning, or it would miss the first messages. */
  joinedBefore(group: string, topic: Topic): boolean {
    return (this.memberships.get(`consumer:${group}`)?.joinedAt ?? Number.POSITIVE_INFINITY) < topic.createdAt;
  }
}
