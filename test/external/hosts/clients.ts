/** A producer and a consumer for each protocol. All know every host, and move on when their connection ends. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { createInterface } from 'node:readline';
import { setTimeout as sleep } from 'node:timers/promises';
import { type ConfirmChannel, connect as connectAmqp } from 'amqplib';
import { connect as connectMqtt } from 'mqtt';

export const TOPIC = 'events';
export const PARTITIONS = 6;
const RETRY_MS = 200;
const HEARTBEAT_SECONDS = 2;
const CONNECT_MS_MAX = 2_000;

/** The numbers that one protocol has carried. */
export class Ledger {
  readonly acknowledged = new Set<number>();
  readonly received = new Set<number>();
  readonly errors: string[] = [];
  /** The longest wait for the acknowledgement of a message, or for any, since it was last reset. */
  gapMs = 0;
  readonly sentAt: number[] = [];
  #lastAt = performance.now();

  acknowledge(number: number): void {
    this.acknowledged.add(number);
    this.gapMs = Math.max(this.gapMs, performance.now() - Math.min(this.#lastAt, this.sentAt[number] as number));
    this.#lastAt = performance.now();
  }

  get undelivered(): number[] {
    return [...this.acknowledged].filter((number) => !this.received.has(number));
  }
}

/** Returns the function that sends a number. */
type Start = (hosts: readonly string[], ledger: Ledger) => (number: number) => void;

const ignore = (): void => {};

const kafka: Start = (hosts, ledger) => {
  const command = [`${import.meta.dirname}/kafka.py`, hosts.join(), TOPIC, String(PARTITIONS)];
  const child = spawn('python3', command, { stdio: ['pipe', 'pipe', 'inherit'] });
  child.on('exit', (code) => ledger.errors.push(`the client exited with ${code}`)).stdin.on('error', ignore);
  createInterface(child.stdout).on('line', (line) => {
    const [event, value] = line.split(' ');
    if (event === 'acknowledged') ledger.acknowledge(Number(value));
    else if (event === 'received') ledger.received.add(Number(value));
    else ledger.errors.push(line);
  });
  return (number) => child.stdin.write(`${number}\n`);
};

const amqp: Start = (hosts, ledger) => {
  let current: ConfirmChannel | null = null;
  async function serve(hostname: string): Promise<void> {
    const connection = await connectAmqp(
      { hostname, username: 'worker', heartbeat: HEARTBEAT_SECONDS },
      { timeout: CONNECT_MS_MAX },
    );
    connection.on('error', ignore);
    try {
      const channel = (await connection.createConfirmChannel()).on('error', ignore);
      await channel.assertQueue('jobs', { durable: true });
      await channel.consume('jobs', (message) => {
        if (message === null) return void channel.close().catch(ignore);
        ledger.received.add(Number(message.content));
        channel.ack(message);
      });
      current = channel;
      await once(channel, 'close');
    } finally {
      current = null;
      connection.close().catch(ignore);
    }
  }
  void (async () => {
    for (let turn = 0; ; await sleep(RETRY_MS)) await serve(hosts[turn++ % hosts.length] as string).catch(ignore);
  })();
  return (number) =>
    current?.sendToQueue('jobs', Buffer.from(String(number)), { persistent: true }, (error) => {
      if (!error) ledger.acknowledge(number);
    });
};

const mqtt: Start = (hosts, ledger) => {
  const open = (clientId: string, order: readonly string[]) =>
    connectMqtt({
      servers: order.map((host) => ({ host, port: 1883 })),
      clientId,
      clean: false,
      resubscribe: false,
      keepalive: HEARTBEAT_SECONDS,
      connectTimeout: CONNECT_MS_MAX,
      reconnectPeriod: RETRY_MS,
      reconnectOnConnackError: true,
    }).on('error', ignore);
  const [publisher, subscriber] = [open('publisher', hosts), open('subscriber', hosts.toReversed())];
  // The session subscribes once, so a lost subscription shows as lost messages.
  let isSubscribed = false;
  subscriber.on('message', (_topic, payload) => ledger.received.add(Number(payload)));
  subscriber.on('connect', () => {
    if (!isSubscribed)
      subscriber.subscribe('readings', { qos: 1 }, (error) => {
        isSubscribed ||= !error;
      });
  });
  return (number) => {
    if (isSubscribed && publisher.connected)
      publisher.publish('readings', String(number), { qos: 1 }, (error) => error || ledger.acknowledge(number));
  };
};

export const CLIENTS = { kafka, amqp, mqtt };
