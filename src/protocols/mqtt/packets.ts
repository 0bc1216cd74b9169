/** Decoded MQTT packets. Clause numbers in this folder refer to MQTT 5.0 unless they name another version. */

/** The protocol level: 3 is MQTT 3.1, and 4 is MQTT 3.1.1. */
export type Version = 3 | 4 | 5;
export type Qos = 0 | 1 | 2;

export const PACKET = {
  connect: 1,
  connack: 2,
  publish: 3,
  puback: 4,
  pubrec: 5,
  pubrel: 6,
  pubcomp: 7,
  subscribe: 8,
  suback: 9,
  unsubscribe: 10,
  unsuback: 11,
  pingreq: 12,
  pingresp: 13,
  disconnect: 14,
  auth: 15,
} as const;

export type UserProperty = readonly [name: string, value: string];

/** Intervals are in seconds. */
export interface Properties {
  payloadFormat?: number;
  messageExpiry?: number;
  contentType?: string;
  responseTopic?: string;
  correlationData?: Uint8Array;
  subscriptionIds?: readonly number[];
  sessionExpiry?: number;
  assignedClientId?: string;
  serverKeepAlive?: number;
  authenticationMethod?: string;
  authenticationData?: Uint8Array;
  requestProblemInformation?: number;
  willDelay?: number;
  requestResponseInformation?: number;
  serverReference?: string;
  reasonString?: string;
  receiveMaximum?: number;
  topicAliasMaximum?: number;
  topicAlias?: number;
  userProperties?: UserProperty[];
  maximumPacketSize?: number;
}

export const NO_PROPERTIES: Readonly<Properties> = Object.freeze({});

export interface ApplicationMessage {
  readonly topic: string;
  readonly payload: Uint8Array;
  readonly qos: Qos;
  readonly retain: boolean;
  readonly properties: Readonly<Properties>;
}

export interface Connect {
  readonly type: 'connect';
  /** The client is a bridge that speaks MQTT 3, and needs No Local and Retain As Published on its subscriptions. */
  readonly isBridge: boolean;
  readonly cleanStart: boolean;
  /** Seconds; 0 turns the mechanism off. */
  readonly keepAlive: number;
  readonly clientId: string;
  readonly will: ApplicationMessage | null;
  readonly username: string | null;
  readonly password: Uint8Array | null;
  readonly properties: Readonly<Properties>;
}

export interface Publish extends ApplicationMessage {
  readonly type: 'publish';
  readonly dup: boolean;
  /** 0 for QoS 0. */
  readonly packetId: number;
}

export interface Ack {
  readonly type: 'puback' | 'pubrec' | 'pubrel' | 'pubcomp';
  readonly packetId: number;
  readonly reason: number;
}

export interface Subscribe {
  readonly type: 'subscribe';
  readonly packetId: number;
  /** 0 if absent. */
  readonly subscriptionId: number;
  /** `options` is the Subscription Options byte. */
  readonly filters: readonly { readonly filter: string; readonly options: number }[];
}

export interface Unsubscribe {
  readonly type: 'unsubscribe';
  readonly packetId: number;
  readonly filters: readonly string[];
}

export interface Notice {
  readonly type: 'disconnect' | 'auth';
  readonly reason: number;
  readonly properties: Readonly<Properties>;
}

export type ClientPacket = Connect | Publish | Ack | Subscribe | Unsubscribe | Notice | { readonly type: 'pingreq' };

export const PACKET_ID_MAX = 0xffff;
export const STRING_BYTES_MAX = 0xffff;
/** The Session Expiry Interval of a session that never expires. */
export const NEVER_EXPIRES = 0xffff_ffff;
