/** MQTT.js closes a connection whose PINGRESP is late, even if it only waits behind messages on a thin link. */
import type { Readable } from 'node:stream';
import type { IPublishPacket, MqttClient } from 'mqtt';

const UPLOAD_BYTES_PER_MS_MIN = 2;

/**
 * Nothing shows how far an upload has got, so it gets the time that it needs at an assumed rate, at first 64 kbit/s. A
 * bridge keeps the rate across its connections, and halves it when an upload times out, so that the retry can succeed.
 */
export class UploadRate {
  bytesPerMs = 8;
}

/**
 * Makes the keep-alive of a connected client count the time without progress.
 * @param socket carries the client's stream. A WebSocket itself shows only whole messages.
 */
export function awaitTransfers(
  client: MqttClient,
  socket: Readable,
  rate: UploadRate,
  now = () => performance.now(),
): void {
  /** The sizes of the unacknowledged messages by packet id, oldest first. */
  const unacknowledged = new Map<number | undefined, number>();
  /** The bytes sent at QoS 0 before each unanswered PINGREQ, and after the last one. */
  const beforePings: number[] = [];
  let qos0Bytes = 0;
  let heardAt = now();
  let uploadAt = heardAt;
  const uploadBytes = (): number => (unacknowledged.values().next().value ?? 0) + (beforePings[0] ?? qos0Bytes);
  socket.on('data', () => {
    heardAt = now();
  });
  client.on('packetsend', (packet) => {
    if (packet.cmd === 'pingreq') {
      beforePings.push(qos0Bytes);
      qos0Bytes = 0;
    } else if (packet.cmd === 'publish') {
      if (uploadBytes() === 0) uploadAt = now();
      if (packet.qos > 0) unacknowledged.set(packet.messageId, publishBytes(packet));
      else qos0Bytes += publishBytes(packet);
    }
  });
  client.on('packetreceive', ({ cmd, messageId }) => {
    if (cmd === 'puback' || cmd === 'pubrec') unacknowledged.delete(messageId);
    else if (cmd === 'pingresp') beforePings.shift();
  });
  const timeOut = client.onKeepaliveTimeout.bind(client);
  // Called after one and a half keep-alive periods without an acknowledgement, and then every half period.
  client.onKeepaliveTimeout = () => {
    const uploadedAt = Math.max(heardAt, uploadAt) + uploadBytes() / rate.bytesPerMs;
    if (now() < Math.max(heardAt + 1_000 * client.keepalive, uploadedAt)) return client.sendPing();
    if (uploadBytes() > 0) rate.bytesPerMs = Math.max(UPLOAD_BYTES_PER_MS_MIN, rate.bytesPerMs / 2);
    timeOut();
  };
}

/** Roughly. User Properties can be as large as a payload. */
const publishBytes = ({ payload, properties }: IPublishPacket): number =>
  payload.length + JSON.stringify(properties?.userProperties ?? []).length;
