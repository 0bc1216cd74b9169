/**
 * librdkafka, through Python's confluent-kafka, for checks that allow no repeat. kafkajs rejoins its group whenever the
 * coordinator moves. Workers use the group protocol of KIP-848, and the others the classic one.
 */
import { spawn } from 'node:child_process';
import { createInterface } from 'node:readline';
import { getCACertificates } from 'node:tls';
import { fileURLToPath } from 'node:url';
import { PASSWORD } from '../secure-node.ts';
import { namesOf, type PeerOptions, type ProtocolClient } from './clients.ts';

const SCRIPT = fileURLToPath(new URL('librdkafka.py', import.meta.url));

export async function librdkafka(options: PeerOptions): Promise<ProtocolClient> {
  const { node, isWorker, onMessage, onError } = options;
  const { topic, name } = namesOf('kafka', options);
  const common = {
    'bootstrap.servers': node.broker,
    'security.protocol': 'SASL_SSL',
    'ssl.ca.pem': getCACertificates().join('\n'),
    'sasl.mechanism': 'SCRAM-SHA-256',
    'sasl.username': 'kafka',
    'sasl.password': PASSWORD,
    log_level: 2,
  };
  const group = { 'group.id': name, 'group.protocol': isWorker ? 'consumer' : 'classic' };
  const child = spawn('python3', [SCRIPT, JSON.stringify([topic, common, group])], {
    stdio: ['pipe', 'pipe', 'inherit'],
  });
  child.on('error', onError).on('exit', (code) => child.killed || onError(new Error(`python3 exited with ${code}`)));
  const write = (command: object): void => void child.stdin.write(`${JSON.stringify(command)}\n`);
  const sends = new Map<number, (error: string | null) => void>();
  let sent = 0;
  createInterface(child.stdout).on('line', async (line) => {
    const { number, error, position, key, payload, headers } = JSON.parse(line);
    if (number !== undefined) {
      sends.get(number)?.(error);
      sends.delete(number);
    } else if (error !== undefined) onError(new Error(error));
    else {
      await onMessage({ key, payload: Buffer.from(payload, 'hex'), headers });
      write({ position });
    }
  });
  return {
    send: ({ key, payload, headers }) =>
      new Promise<void>((resolve, reject) => {
        sends.set(++sent, (error) => (error === null ? resolve() : reject(new Error(error))));
        write({ number: sent, key, payload: payload.toString('hex'), headers });
      }),
    close: async () => child.kill(),
  };
}
