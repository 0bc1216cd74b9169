/** MQTT 5 reason codes (section 2.4), and their equivalents in older versions. */

import type { Fault, FaultCode } from '../../model/faults.ts';
import type { DisconnectReason } from '../../model/mqtt/events.ts';

export const REASON = {
  success: 0x00,
  noSubscriptionExisted: 0x11,
  continueAuthentication: 0x18,
  reauthenticate: 0x19,
  unspecified: 0x80,
  malformedPacket: 0x81,
  protocolError: 0x82,
  implementationSpecific: 0x83,
  unsupportedVersion: 0x84,
  clientIdNotValid: 0x85,
  badCredentials: 0x86,
  notAuthorized: 0x87,
  serverUnavailable: 0x88,
  serverBusy: 0x89,
  banned: 0x8a,
  shuttingDown: 0x8b,
  badAuthenticationMethod: 0x8c,
  keepAliveTimeout: 0x8d,
  sessionTakenOver: 0x8e,
  filterInvalid: 0x8f,
  topicNameInvalid: 0x90,
  packetIdNotFound: 0x92,
  receiveMaximumExceeded: 0x93,
  topicAliasInvalid: 0x94,
  packetTooLarge: 0x95,
  quotaExceeded: 0x97,
  administrativeAction: 0x98,
  payloadFormatInvalid: 0x99,
} as const;

export const isFailure = (reason: number): boolean => reason >= REASON.unspecified;

const FAULT_REASONS: Partial<Record<FaultCode, number>> = {
  AUTHENTICATION_FAILED: REASON.notAuthorized,
  AUTHENTICATION_REQUIRED: REASON.notAuthorized,
  ACCESS_DENIED: REASON.notAuthorized,
  TOPIC_DENIED: REASON.notAuthorized,
  BANNED: REASON.notAuthorized,
  INVALID_NAME: REASON.topicNameInvalid,
  REJECTED_RECORD: REASON.payloadFormatInvalid,
  QUEUE_FULL: REASON.quotaExceeded,
  DISK_FULL: REASON.quotaExceeded,
  OVERLOADED: REASON.quotaExceeded,
  BATCH_TOO_LARGE: REASON.quotaExceeded,
};
const CONNECT_FAULT_REASONS: Partial<Record<FaultCode, number>> = {
  ...FAULT_REASONS,
  AUTHENTICATION_FAILED: REASON.badCredentials,
  BANNED: REASON.banned,
  OVERLOADED: REASON.serverBusy,
};

/** For acknowledgements and DISCONNECT. */
export const reasonOf = ({ code }: Fault): number => FAULT_REASONS[code] ?? REASON.implementationSpecific;
export const connectReasonOf = ({ code }: Fault): number => CONNECT_FAULT_REASONS[code] ?? REASON.serverUnavailable;

/** A rule, a plugin or a schema has refused the message, so sending it again would not help. */
export const isDenial = ({ code }: Fault): boolean =>
  code === 'ACCESS_DENIED' || code === 'TOPIC_DENIED' || code === 'REJECTED_RECORD' || code === 'INVALID_NAME';

const DISCONNECT_REASONS: ReadonlyMap<number, DisconnectReason> = new Map([
  [REASON.malformedPacket, 'malformed_packet'],
  [REASON.implementationSpecific, 'internal_error'],
  [REASON.notAuthorized, 'not_authorized'],
  [REASON.serverBusy, 'internal_error'],
  [REASON.shuttingDown, 'shutdown'],
  [REASON.keepAliveTimeout, 'keepalive_timeout'],
  [REASON.sessionTakenOver, 'takenover'],
  [REASON.packetTooLarge, 'frame_too_large'],
  [REASON.quotaExceeded, 'quota_exceeded'],
  [REASON.administrativeAction, 'kicked'],
]);

/** What presence events say when the broker closes a connection with this code. */
export const disconnectReasonOf = (reason: number): DisconnectReason =>
  DISCONNECT_REASONS.get(reason) ?? 'protocol_error';

/** A violation that ends the connection. */
export class MqttError extends Error {
  readonly reason: number;

  constructor(reason: number, message: string) {
    super(message);
    this.reason = reason;
  }
}

export const malformed = (message: string): MqttError => new MqttError(REASON.malformedPacket, message);
export const protocolError = (message: string): MqttError => new MqttError(REASON.protocolError, message);

/** CONNACK return codes of MQTT 3. Without one, the connection closes with no CONNACK [MQTT-3.2.2-6]. */
export const RETURN_CODES: ReadonlyMap<number, number> = new Map([
  [REASON.success, 0],
  [REASON.unsupportedVersion, 1],
  [REASON.clientIdNotValid, 2],
  [REASON.serverUnavailable, 3],
  [REASON.serverBusy, 3],
  [REASON.quotaExceeded, 3],
  [REASON.badCredentials, 4],
  [REASON.notAuthorized, 5],
  [REASON.banned, 5],
]);
