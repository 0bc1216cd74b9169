/** QoS 0 has no acknowledgement, but a response to a later PINGREQ shows that a message has arrived. */
import type { MqttClient } from 'mqtt';
import { KIB } from '../../../model/limits.ts';

/** A long run of messages is confirmed in steps, so that its progress shows on a thin link. */
const STEP_BYTES = 64 * KIB;

/** Returns a function that resolves once the message that was just published has arrived. */
export function pingReceipts(client: MqttClient): (bytes: number) => Promise<void> {
  /** The messages before each unanswered PINGREQ, including the pings of the keep-alive. */
  const pinged: (() => void)[][] = [];
  const unpinged: (() => void)[] = [];
  let unpingedBytes = 0;
  const ping = (): void => {
    if (unpinged.length > 0 && client.stream.writable) client.sendPing();
  };

  client.on('packetsend', ({ cmd }) => {
    if (cmd !== 'pingreq') return;
    pinged.push(unpinged.splice(0));
    unpingedBytes = 0;
  });
  client.on('packetreceive', ({ cmd }) => {
    if (cmd === 'pingresp') for (const confirm of pinged.shift() ?? []) confirm();
  });
  return (bytes) =>
    new Promise((resolve) => {
      if (unpinged.push(resolve) === 1) setImmediate(ping);
      unpingedBytes += bytes;
      if (unpingedBytes >= STEP_BYTES) ping();
    });
}
