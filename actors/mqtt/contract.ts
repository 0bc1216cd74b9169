/**
 * The messages between MQTT connections and the queue coordinators that own the sessions. A connection is identified
 * by its actor address, so the commands of a connection that was taken over find no session.
 */

import type { Address, Message } from '../../runtime/actor.ts';
import type { Selection } from '../../src/core/delivery/selection.ts';
import type { SummaryUpdate } from '../../src/core/routing/filter-summary.ts';
import type { Allowance, Principal } from '../../src/model/access/access.ts';
import type { RecordOrigin } from '../../src/model/components/plugins.ts';
import { type Fault, fault } from '../../src/model/faults.ts';
import { id, type PartitionId, type TopicId } from '../../src/model/ids.ts';
import type { NewMessage } from '../../src/model/message.ts';
import type { DisconnectReason, MqttEvent } from '../../src/model/mqtt/events.ts';
import type { Mapping } from '../../src/model/mqtt/mapping.ts';
import { FIRST_QUEUE_PARTITION, QUEUE_PARTITIONS } from '../../src/model/queues/queue.ts';
import type { ApplicationMessage, Version } from '../../src/protocols/mqtt/packets.ts';
import type { Relayed } from '../../src/protocols/mqtt/relayed.ts';

export const MQTT_EXTENSION = 'mqtt';

export const ALL_COORDINATORS: readonly PartitionId[] = Array.from({ length: QUEUE_PARTITIONS }, (_, index) =>
  id(FIRST_QUEUE_PARTITION + index),
);

/**
 * For the coordinator of the retained messages. It does what the first MQTT connection would: it creates the topics of
 * MQTT, and follows the mapped ones. Without that, a message that another protocol writes is not retained.
 */
export const START_MQTT = {
  call: 'queueCommand',
  extension: MQTT_EXTENSION,
  scope: '',
  command: { op: 'start' },
} as const;

/** Bytes that a coordinator may send ahead of what the connection has written to its socket. */
export const OUTPUT_WINDOW_BYTES = 128 * 1024;

/** → {@link Connected} */
export interface ConnectCommand {
  readonly op: 'connect';
  readonly clientId: string;
  /** The client has chosen its id, and needs the right to it. */
  readonly isIdChosen: boolean;
  /** The version of the rules under which the connection has checked it. */
  readonly rightsVersion?: number;
  readonly principal: Principal;
  readonly version: Version;
  readonly cleanStart: boolean;
  /** Seconds. */
  readonly sessionExpiry: number;
  readonly will: ApplicationMessage | null;
  /** For presence events. Seconds, and 0 if there is none. */
  readonly keepAlive: number;
  /** As the client sent it. Without authentication, the principal does not have it. */
  readonly username?: string;
  /** The client's limits on what it receives. */
  readonly inflightMax: number;
  readonly packetBytesMax: number;
  readonly topicAliasesMax: number;
}

export interface Connected {
  readonly sessionPresent: boolean;
  /** Whether the session can span connections. */
  readonly persistent: boolean;
  readonly hasNoLocal: boolean;
  readonly mappings: readonly Mapping[];
  /** The first publish to each of these topics must follow a `handover`. */
  readonly unsettled: readonly TopicId[];
  /** Only 0.6.0 reads it. */
  readonly takesChanges: true;
  /** Identifies the connection in a `resume`. Absent unless the session survives a failover. */
  readonly resumeId?: number | undefined;
}

/** Continues a connection at the session's present coordinator → {@link Resumed} */
export interface ResumeCommand {
  readonly op: 'resume';
  /** Without the will, which is logged. */
  readonly connect: ConnectCommand;
  readonly hasWill: boolean;
  readonly id: number;
  /** The client may still acknowledge ids up to this one that the coordinator does not know. */
  readonly lastPacketId: number;
  /** As in `progress`. They come first, so that their messages are not sent again. */
  readonly acks: readonly number[];
  readonly history: LinkHistory;
}

/**
 * What has passed between a connection and its packet sender since the last `connect` or `resume`. If both agree, a session that
 * was handed over goes on unchanged.
 */
export interface LinkHistory {
  /** The number of `mqttPackets` that have arrived. */
  readonly pushes: number;
  /** The number of reported acknowledgements, and the last of them, which may not have arrived. */
  readonly reported: number;
  readonly unconfirmed: readonly number[];
  /** The QoS 1 messages for which no PUBACK has been reported. */
  readonly unacknowledged: number;
}

export type Resumed = Pick<Connected, 'mappings'> | 'takenOver' | 'ended';

/** The coordinator sends the SUBACK, so that it precedes the subscription's messages. */
export interface SubscribeCommand {
  readonly op: 'subscribe';
  /** 0 for automatic subscriptions, which get no SUBACK. */
  readonly packetId: number;
  readonly subscriptionId: number;
  /** It stands in for a SUBSCRIBE that is still waiting, and leaves an existing subscription unchanged. */
  readonly isProvisional?: boolean;
  /** `refusal` is a reason code if the connection has already refused the filter, otherwise 0. */
  readonly filters: readonly { readonly filter: string; readonly options: number; readonly refusal: number }[];
  /** The version of the rules under which the connection has checked it. */
  readonly rightsVersion?: number;
}

export interface UnsubscribeCommand {
  readonly op: 'unsubscribe';
  readonly packetId: number;
  readonly filters: readonly string[];
}

export type SubscriptionChange = SubscribeCommand | UnsubscribeCommand;

/** The scope whose coordinator owns the retained messages. Part of the storage format. */
export const RETAINED_SCOPE = '$retained';
/** A mapping's prefix follows this in the scope of its withheld retained messages. Part of the storage format. */
export const WITHHELD_SCOPE = `${RETAINED_SCOPE}/`;

/** Asks for room in a user's share before retained messages are published. → {@link Claimed} */
export interface ClaimCommand {
  readonly op: 'retained';
  readonly filters: readonly [];
  readonly allowance: Allowance | undefined;
  /** `dueAt` is 0 unless the message is delayed. */
  readonly claims: readonly (readonly [name: string, dueAt: number])[];
  /** The message is published whatever the answer, so the store itself must refuse to retain it. */
  readonly isWill?: boolean;
}

/** A query without filters, which is answered once the retained store has worked off its present backlog. */
export interface CatchUpCommand {
  readonly op: 'retained';
  readonly filters: readonly [];
}

/** Sets retained values that go through memory. Answered once the store has them. */
export interface RetainCommand {
  readonly op: 'retain';
  readonly allowance: Allowance | undefined;
  readonly messages: readonly NewMessage[];
}

/** The node is about to stop. Answered once the retained values in memory are saved; later ones are saved at once. */
export interface SaveCommand {
  readonly op: 'save';
}

/** The unsaved retained values of a deposed coordinator, for its successor. It may be repeated. */
export interface InheritCommand {
  readonly op: 'inherit';
  readonly values: readonly {
    readonly name: string;
    readonly message: NewMessage;
    readonly allowance: Allowance | undefined;
    /** Identifies the saved value that this one hid. Empty if there was none. */
    readonly replaces: string;
  }[];
}

/** How long after a change of leader an {@link InheritCommand} is retried and accepted. */
export const INHERIT_MS = 5_000;

/** With less room below `mqtt.retainedMax`, every publisher claims its names. It covers the windows of 50 gates. */
export const CLAIMED_BELOW_NAMES = 100_000;

/** A QoS 0 publisher would not learn of this refusal, so its message is delivered without being retained (MQTT 5, section 3.3.1.3). */
export const TOO_MANY_RETAINED = fault(
  'QUEUE_FULL',
  'too many retained messages; delete some, or raise mqtt.retainedMax',
);

export interface Claimed {
  /** Memory or `mqtt.retainedMax` leaves little room, so publishers without a share must claim too. Also in the answer to a {@link CatchUpCommand}. */
  readonly wantsClaims?: true;
  /** In the order of the claims. */
  readonly refusals?: readonly (Fault | null)[];
}

/** An inbound QoS 2 PUBLISH, or a PUBREL if `message` is null. */
export interface ExactlyOnceStep {
  readonly packetId: number;
  readonly message: NewMessage | null;
  /**
   * A refused PUBLISH, without its message. The outcome is that of a PUBREL, so it tells whether the message was stored
   * before.
   */
  readonly isRefused?: boolean;
  /** A message of QoS 0 or 1, which takes this path to keep its place among the others. QoS 0 has the packet id 0. */
  readonly isPlain?: boolean;
}

/** A reason code, or the fault of a failed publish. */
export type ExactlyOnceOutcome = number | Fault;

/** Set in an entry of `acks`, above the packet id. */
export const ACK = { puback: 0x1_0000, pubrec: 0x2_0000, pubcomp: 0x3_0000, refused: 0x4_0000 } as const;

export type LinkCommand =
  /** Pipelined packets, which share a commit. */
  | { readonly op: 'changes'; readonly changes: SubscriptionChange[] }
  /** → an {@link ExactlyOnceOutcome} per step. */
  | {
      readonly op: 'exactlyOnce';
      readonly steps: readonly ExactlyOnceStep[];
      readonly origin?: RecordOrigin;
      /** Of the connection's check of the messages. */
      readonly rightsVersion: number;
    }
  /** Reports the client's acknowledgements, and returns `writtenBytes` to the output window. */
  | {
      readonly op: 'progress';
      readonly acks: readonly number[];
      /** Added to the output window. A negative number shrinks it. */
      readonly writtenBytes: number;
      /** Deliveries wait for the client's fetch quota, which must not make its queues overflow. */
      readonly isPaced?: boolean;
      /** The client has sent DISCONNECT, but the session is still needed for the packets before it. */
      readonly discardsWill?: boolean;
      /** The client's messages that were denied, and the name of one. */
      readonly denied?: { readonly count: number; readonly topic: string } | null;
    }
  /** Answered once the topic has the messages of the client's earlier connections. It needs no session. */
  | { readonly op: 'handover'; readonly client: string; readonly topic: TopicId }
  | DisconnectCommand;

/** With `isDraining`, publishes are still in flight, and the command is sent again when they have finished. */
export interface DisconnectCommand {
  readonly op: 'disconnect';
  readonly will: WillAction;
  readonly sessionExpiry: number | null;
  readonly isDraining?: boolean;
  readonly reason: DisconnectReason;
}

/** `postpone`: the broker ended the connection, so the client gets time to reconnect first. */
export type WillAction = 'publish' | 'postpone' | 'discard';

export type SessionPush =
  /** Encoded packets for the socket, of which `messages` are PUBLISH. Unlike `bytes`, a field may exceed a ring. */
  | {
      readonly type: 'mqttPackets';
      readonly packets: Uint8Array;
      /** Further pieces, so that payloads need not be copied. Only within a node. */
      readonly rest?: readonly Uint8Array[] | undefined;
      readonly messages: number;
      /** How many are SUBACK or UNSUBACK, and the last packet id that was assigned. */
      readonly acknowledged: number;
      readonly lastPacketId: number;
      /** How many have QoS 1 and a new packet id. */
      readonly started: number;
    }
  | { readonly type: 'mqttMappings'; readonly mappings: readonly Mapping[] }
  | { readonly type: 'mqttClose'; readonly reason: number; readonly text: string };

/** What a coordinator wants from the relays, as bits. */
export const INTEREST = { messages: 1, events: 2, all: 3 } as const;

export type RelayRequest =
  /** From a connection → {@link RelayResponse}, once the coordinators have the messages. */
  | {
      readonly type: 'mqttRelay';
      readonly request: number;
      readonly messages: readonly NewMessage[];
      /** A retained message among them must not overtake one that is in the log already. */
      readonly followsLog: boolean;
    }
  | { readonly type: 'mqttEvents'; readonly events: readonly MqttEvent[] }
  /** From a deposed coordinator, which stops before it could reach its successor. */
  | { readonly type: 'mqttBequeath'; readonly command: InheritCommand }
  /** From a coordinator whose interest has grown → {@link RelayResponse} */
  | { readonly type: 'mqttWake'; readonly request: number; readonly log: PartitionId };

export type RelayResponse = { readonly type: 'mqttRelayed'; readonly request: number };

/** From a relay to a coordinator → its {@link INTEREST}. */
export type RelayCommand =
  | ({ readonly op: 'relay'; readonly followsLog: boolean } & Relayed)
  | { readonly op: 'events'; readonly events: readonly MqttEvent[] };

/** To the coordinator of the retained messages, which keeps the statistics that need a view of the whole cluster. */
export type TallyCommand = { readonly op: 'tally' } & (
  | { readonly relayed: { readonly messages: number; readonly bytes: number; readonly payloadBytes: number } }
  | { readonly log: PartitionId; readonly connected: number }
);

/** How long a coordinator waits for a selection before it asks again. */
export const SELECT_MS = 30_000;

/** From a coordinator to a distributor → {@link SelectResponse} or `refused`. It replaces an earlier one for the log. */
export interface SelectRequest {
  readonly type: 'select';
  readonly request: number;
  readonly log: PartitionId;
  /** 0 on a standalone node. */
  readonly leaderEpoch: number;
  /** The next offset that the coordinator routes. */
  readonly offset: number;
  /** Asks for a response as soon as the distributor has reached this offset, even if it has selected no record. */
  readonly until?: number;
  /** Makes it a standing request (actors/messaging/credit.ts), for as long as each selection follows the previous one. */
  readonly credit?: number;
  /** The coordinator is on the distributor's shard. */
  readonly isLocal?: boolean;
  /** The `mqttPrefix` under which the coordinator names the records. */
  readonly prefix: string;
  /** Of the summary of the coordinator's filters. */
  readonly version: number;
  readonly update?: SummaryUpdate;
  /** The coordinator also wants the retained and the nameless records, and counts the others. */
  readonly storesRetained?: true;
}

export interface Skipped {
  records: number;
  nameChars: number;
  payloadBytes: number;
}

export interface SelectResponse extends Message, Omit<Selection, 'log' | 'epoch' | 'bytes'> {
  readonly type: 'selected';
  readonly request: number;
  readonly bytes: Uint8Array;
  /** The next selection begins here. The coordinator reads the records from `next` up to this offset itself. */
  readonly resumesAt: number;
  readonly skipped?: Skipped | undefined;
  readonly continues?: boolean;
}

export const distributorAddress = (node: Address['node'], shard: number): Address<SelectRequest> => ({
  node,
  name: `distributor/${shard}`,
  incarnation: 0,
});

export const relayAddress = (node: Address['node'], shard: number): Address<RelayRequest> => ({
  node,
  name: `mqtt-relay/${shard}`,
  incarnation: 0,
});
