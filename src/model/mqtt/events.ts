/** Presence events of MQTT clients, and the topic names and JSON that EMQX has for them. */

/** Why a connection ended. All but the last two are EMQX's names. */
export type DisconnectReason =
  /** The client sent DISCONNECT. */
  | 'normal'
  | 'tcp_closed'
  | 'keepalive_timeout'
  /** Another connection has resumed the session, or has replaced it with a clean one. */
  | 'takenover'
  | 'discarded'
  | 'kicked'
  | 'not_authorized'
  | 'protocol_error'
  | 'malformed_packet'
  | 'frame_too_large'
  | 'quota_exceeded'
  | 'internal_error'
  | 'shutdown'
  | 'node_down';

/** `publish_denied` is about a message from the client, and the others about messages for it. */
export type DropReason = 'queue_full' | 'expired' | 'frame_too_large' | 'publish_denied';

export type MqttEventDetail =
  | {
      readonly type: 'mqttConnected';
      readonly cleanStart: boolean;
      readonly keepAlive: number;
      readonly sessionExpiry: number;
    }
  | { readonly type: 'mqttDisconnected'; readonly reason: DisconnectReason }
  /** `options` is the Subscription Options byte, with the granted QoS. */
  | { readonly type: 'mqttSubscribed'; readonly filter: string; readonly options: number; readonly isNew: boolean }
  | { readonly type: 'mqttUnsubscribed'; readonly filter: string }
  /** Covers up to a second. `topic` is the name of one of the messages; a full queue does not know it. */
  | { readonly type: 'mqttDropped'; readonly reason: DropReason; readonly count: number; readonly topic?: string };

export type MqttEvent = MqttEventDetail & {
  readonly clientId: string;
  readonly username: string;
  /** The node that has the connection; for an offline client, the one that has its session. */
  readonly node: number;
  /** Unix ms. */
  readonly at: number;
  /** Null for an offline client. `version` is the protocol level. */
  readonly connection: { readonly address: string; readonly version: number; readonly connectedAt: number } | null;
};

const kindOf = ({ type }: MqttEvent): string => type.slice('mqtt'.length).toLowerCase();

/** The client id takes one level, so its `/`, `+`, `#` and `%` are percent-encoded. */
export const systemNameOf = (event: MqttEvent): string =>
  `$SYS/brokers/${event.node}/clients/${event.clientId.replace(/[/+#%]/g, encodeURIComponent)}/${kindOf(event)}`;

function fieldsOf(event: MqttEvent): object {
  switch (event.type) {
    case 'mqttConnected':
      return {
        clean_start: event.cleanStart,
        keepalive: event.keepAlive,
        expiry_interval: event.sessionExpiry,
        connack: 0,
      };
    case 'mqttDisconnected':
      return { reason: event.reason, disconnected_at: event.at };
    case 'mqttSubscribed': {
      const { filter, options, isNew } = event;
      const subopts = {
        qos: options & 3,
        nl: (options >> 2) & 1,
        rap: (options >> 3) & 1,
        rh: options >> 4,
        is_new: isNew,
      };
      return { topic: filter, subopts };
    }
    case 'mqttUnsubscribed':
      return { topic: event.filter };
    case 'mqttDropped':
      return { reason: event.reason, count: event.count, topic: event.topic };
  }
}

export function jsonOf(event: MqttEvent): string {
  const { clientId: clientid, username, node, at: ts, connection } = event;
  const peer = connection && {
    ipaddress: connection.address,
    proto_name: connection.version === 3 ? 'MQIsdp' : 'MQTT',
    proto_ver: connection.version,
    connected_at: connection.connectedAt,
  };
  return JSON.stringify({
    event: kindOf(event),
    clientid,
    username,
    node,
    ts,
    protocol: 'mqtt',
    ...peer,
    ...fieldsOf(event),
  });
}
