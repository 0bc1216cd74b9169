/** An independent QUIC client against a node with accounts. */
import { execFile } from 'node:child_process';
import { createSocket } from 'node:dgram';
import { join } from 'node:path';
import { promisify } from 'node:util';
import fc from 'fast-check';
import { readGreeting, writeHello } from '../../../src/client/network/wire.ts';
import { needs } from '../../support/optional.ts';
import { PASSWORD } from '../../support/secure-node.ts';
import { mqttPort, port, secure } from '../../support/security/listeners.ts';
import { seedOf } from '../../support/seeds.ts';

async function viaAioquic(udpPort: number, alpn: string, request: Buffer): Promise<Buffer> {
  const args = [
    join(import.meta.dirname, '../../support/security/quic-client.py'),
    String(udpPort),
    secure.settings['tls.ca'],
    alpn,
    request.toString('hex'),
  ];
  return Buffer.from((await promisify(execFile)('python3', args, { timeout: 60_000 })).stdout.trim(), 'hex');
}

needs('quic', 'aioquic').serial('an independent QUIC client is served, also after malformed datagrams', async (t) => {
  const udp = createSocket('udp4');
  for (const bytes of fc.sample(fc.uint8Array({ maxLength: 1_300, size: 'max' }), { seed: seedOf(1), numRuns: 100 }))
    await new Promise((sent) => udp.send(bytes, port, '127.0.0.1', sent));
  udp.close();
  t.like(readGreeting(await viaAioquic(port, 'callboard', Buffer.concat(writeHello('aioquic')))), {
    value: { login: 'required' },
  });
});

needs('quic', 'aioquic').serial('an MQTT client logs in over QUIC', async (t) => {
  const field = (value: string): number[] => [0, value.length, ...Buffer.from(value)];
  const body = [...field('MQTT'), 4, 0xc2, 0, 60, ...['quic', 'admin', PASSWORD].flatMap(field)];
  const connack = await viaAioquic(mqttPort, 'mqtt', Buffer.from([0x10, body.length, ...body]));
  t.deepEqual([...connack], [0x20, 2, 0, 0]);
});
