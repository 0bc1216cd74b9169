/** MQTT.js closes a connection whose PINGRESP is late, even if it only waits behind messages on a thin link. */
import type { MqttClient } from 'mqtt';
import { MIB } from '../../../../model/limits.ts';

/** Nothing shows how far an upload has got, so it gets the time that it needs at 64 kbit/s. */
const UPLOAD_BYTES_PER_MS = 8;
/** About as much as the buffers on the way can hold. */
const QOS_0_BYTES_MAX = MIB;

/** Makes the keep-alive of a connected client count the time without progress. */
export function awaitTransfers(client: MqttClient, now = () => performance.now()): void {
  /** The sizes of the unacknowledged messages by packet id, oldest first. */
  const unacknowledged = new Map<number | undefined, number>();
  let qos0Bytes = 0;
  let heardAt = now();
  let uploadAt = heardAt;
  client.stream.on('data', () => {
    heardAt = now();
  });
  client.on('packetsend', (packet) => {
    if (packet.cmd !== 'publish') return;
    if (unacknowledged.size === 0 && qos0Bytes === 0) uploadAt = now();
    if (packet.qos > 0) unacknowledged.set(packet.messageId, packet.payload.length);
    else qos0Bytes = Math.min(QOS_0_BYTES_MAX, qos0Bytes + packet.payload.length);
  });
  client.on('packetreceive', ({ cmd, messageId }) => {
    if (cmd === 'puback' || cmd === 'pubrec') unacknowledged.delete(messageId);
    else if (cmd === 'pingresp') qos0Bytes = 0;
  });
  const timeOut = client.onKeepaliveTimeout.bind(client);
  // Called after one and a half keep-alive periods without an acknowledgement, and then every half period.
  client.onKeepaliveTimeout = () => {
    const [oldest = 0] = unacknowledged.values();
    const uploadedAt = Math.max(heardAt, uploadAt) + (oldest + qos0Bytes) / UPLOAD_BYTES_PER_MS;
    if (now() < Math.max(heardAt + 1_000 * client.keepalive, uploadedAt)) client.sendPing();
    else timeOut();
  };
}
