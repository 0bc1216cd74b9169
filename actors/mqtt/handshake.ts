/** Validates a CONNECT against the broker's settings, and negotiates the parameters of the connection. */

import type { Credentials } from '../../src/model/access/access.ts';
import { CLUSTER_PROPERTY } from '../../src/model/mqtt/bridge.ts';
import type { MqttOptions } from '../../src/model/mqtt/options.ts';
import { PACKET_BYTES_MAX } from '../../src/protocols/mqtt/encoder.ts';
import {
  type ApplicationMessage,
  type Connect,
  NEVER_EXPIRES,
  PACKET_ID_MAX,
  type Properties,
  type Version,
} from '../../src/protocols/mqtt/packets.ts';
import { MqttError, REASON } from '../../src/protocols/mqtt/reasons.ts';
import { decodeUtf8 } from '../../src/protocols/mqtt/wire.ts';
import type { ConnectCommand } from './contract.ts';

export interface Negotiated {
  readonly command: Omit<ConnectCommand, 'principal' | 'isIdChosen'>;
  readonly username: string;
  readonly isBridge: boolean;
  /** The client is a bridge of another Callboard, which needs this cluster's id to prevent loops. */
  readonly asksForCluster: boolean;
  /** The client is dropped after this long without a packet. */
  readonly idleMs: number;
  readonly connack: Properties;
}

export const hasInvalidPayload = ({ properties, payload }: ApplicationMessage): boolean =>
  properties.payloadFormat === 1 && decodeUtf8(payload) === null;

const limited = (seconds: number, limitMs: number): number =>
  limitMs === 0 ? seconds : Math.min(seconds, Math.ceil(limitMs / 1_000));

export const grantedExpiry = (seconds: number, options: MqttOptions): number =>
  limited(seconds, options.sessionExpiryMsMax);

/** @throws MqttError */
function validate({ clientId, cleanStart, will }: Connect, version: Version): void {
  if (clientId === '' && (version === 3 || (version === 4 && !cleanStart)))
    throw new MqttError(REASON.clientIdNotValid, 'an empty client id requires a clean MQTT 3.1.1 session, or MQTT 5');
  if (will !== null && hasInvalidPayload(will))
    throw new MqttError(REASON.payloadFormatInvalid, 'the will payload is not valid UTF-8');
}

/** @throws MqttError */
export function negotiate(connect: Connect, version: Version, options: MqttOptions, freshId: () => string): Negotiated {
  validate(connect, version);
  const { cleanStart, will, properties } = connect;
  const clientId = connect.clientId || freshId();
  const wantedExpiry = properties.sessionExpiry ?? (version === 5 || cleanStart ? 0 : NEVER_EXPIRES);
  const sessionExpiry = grantedExpiry(wantedExpiry, options);
  const wantedKeepAlive = connect.keepAlive || Number.POSITIVE_INFINITY;
  const keepAlive = version === 5 ? limited(wantedKeepAlive, options.keepAliveMsMax) : wantedKeepAlive;
  const connack: Properties = {
    receiveMaximum: options.receiveMax,
    topicAliasMaximum: options.topicAliasesMax,
    maximumPacketSize: options.packetBytesMax,
  };
  if (clientId !== connect.clientId) connack.assignedClientId = clientId;
  if (sessionExpiry !== wantedExpiry) connack.sessionExpiry = sessionExpiry;
  if (keepAlive !== wantedKeepAlive) connack.serverKeepAlive = keepAlive;
  return {
    command: {
      op: 'connect',
      clientId,
      version,
      cleanStart,
      sessionExpiry,
      will,
      keepAlive: Number.isFinite(keepAlive) ? keepAlive : 0,
      username: connect.username ?? '',
      inflightMax: Math.min(options.inflightMax, properties.receiveMaximum ?? PACKET_ID_MAX),
      packetBytesMax: Math.min(PACKET_BYTES_MAX, properties.maximumPacketSize ?? PACKET_BYTES_MAX),
      topicAliasesMax: Math.min(options.topicAliasesMax, properties.topicAliasMaximum ?? 0),
    },
    username: connect.username ?? '',
    isBridge: connect.isBridge,
    asksForCluster: properties.userProperties?.some(([name]) => name === CLUSTER_PROPERTY) === true,
    idleMs: keepAlive * 1_500, // [MQTT-3.1.2-22]
    connack,
  };
}

export function credentialsOf({ username, password }: Connect): Credentials {
  if (password === null || (password.length === 0 && !username)) return { type: 'none' };
  const secret = decodeUtf8(password) ?? '';
  return username ? { type: 'password', user: username, password: secret } : { type: 'token', token: secret };
}
