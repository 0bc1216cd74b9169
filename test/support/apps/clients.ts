/** Configures the stock clients only from what the creation of an app returns. */
import type { AppDetails, AppSecrets } from '../../../src/model/budgets/app.ts';
import { ignore } from '../stock-clients/client.ts';
import { PROTOCOLS, type Protocol, STOCK_CLIENTS } from '../stock-clients/index.ts';

export type Created = AppDetails & Required<AppSecrets>;
export type AppClient = Awaited<ReturnType<typeof open>>;

/** @param owner the app whose names the client uses. */
async function open(protocol: Protocol, { name, password, signingKey, connections }: Created, owner: string) {
  const setting = (listener: string, key: string): string =>
    connections.find((one) => one.protocol === listener)?.settings[key] ?? '';
  const [address, topic, group] = {
    native: [setting('native', 'server'), `${owner}.native`, `${name}.native`],
    kafka: [setting('kafka', 'bootstrap.servers'), `${owner}.kafka`, `${name}.kafka`],
    mqtt: [setting('mqtt', 'url').replace('mqtt://', ''), owner, `${name}.${crypto.randomUUID()}`],
    amqp: [setting('amqp', 'url').replace('amqp://', ''), '', 'work'],
    rocketmq: [setting('rocketmq_grpc', 'endpoints'), `${owner}%rocketmq`, `${name}%rocketmq`],
  }[protocol] as [string, string, string];
  let report: (error: Error) => void = ignore;
  const client = await STOCK_CLIENTS[protocol]({
    addresses: [address],
    login: { user: name, password, signingKey },
    topic,
    group,
    timeoutMs: 15_000,
    onError: (error) => report(error),
    native: { lingerMs: 0 },
    kafka: { mechanism: setting('kafka', 'sasl.mechanism') },
    amqp: { vhost: owner },
    rocketmq: { startTopic: `${name}%rocketmq`, batchSize: 32, invisibleMs: 60_000 },
  });
  return {
    ...client,
    send: (payload: Buffer) => client.send({ payload }),
    consume(onMessage: (value: string) => void, onError: (error: Error) => void) {
      report = onError;
      return client.consume(({ payload }) => onMessage(String(payload)));
    },
  };
}

export const CLIENTS = Object.fromEntries(
  PROTOCOLS.map((protocol) => [protocol, (app: Created, owner: string) => open(protocol, app, owner)]),
);
