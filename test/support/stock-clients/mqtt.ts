/** The MQTT client MQTT.js. It subscribes only once, so a lost subscription shows as lost messages. */
import type { Socket } from 'node:net';
import { connect } from 'mqtt';
import { asText, type ClientOptions, type Handler, RETRY_MS, type StockClient, splitAddress } from './client.ts';

const PACKET_ID_NOT_FOUND = 0x92;

export async function mqtt(options: ClientOptions): Promise<StockClient> {
  const { addresses, tls, login, topic, group, timeoutMs, reconnects, isWorker, onError } = options;
  const { qos = 1, ...overrides } = options.mqtt ?? {};
  const client = connect({
    servers: addresses.map(splitAddress),
    protocol: tls ? 'mqtts' : 'mqtt',
    ...tls,
    ...(login && { username: login.user, password: login.password }),
    protocolVersion: 5,
    clientId: group,
    // The lower bound is the default of MQTT.js.
    connectTimeout: Math.max(30_000, timeoutMs),
    resubscribe: false,
    reconnectPeriod: reconnects ? RETRY_MS : 0,
    ...(reconnects && { reconnectOnConnackError: true, clean: false, properties: { sessionExpiryInterval: 3_600 } }),
    // The client reads no PINGRESP while it handles a message.
    ...(isWorker && { keepalive: 0 }),
    ...overrides,
  });
  // A resumed session delivers its messages at once, so they wait here for `consume`.
  const handler = Promise.withResolvers<Handler>();
  client.handleMessage = async (packet, acknowledge) => {
    const onMessage = await handler.promise;
    await onMessage({
      key: packet.topic.slice(topic.length + 1),
      payload: packet.payload as Buffer,
      headers: asText(packet.properties?.userProperties),
    });
    acknowledge();
  };
  client.on('connect', () => (client.stream as Partial<Socket>).setNoDelay?.());
  client.on('close', () => client.disconnecting || client.emit('error', new Error('the connection was closed')));
  await new Promise((resolve, reject) => client.once('connect', resolve).once('error', reject)).catch((error) => {
    client.end(true);
    throw error;
  });
  client.on('error', onError);
  return {
    send: ({ key = 'events', payload, headers }) =>
      client
        .publishAsync(`${topic}/${key}`, payload, { qos, ...(headers && { properties: { userProperties: headers } }) })
        .catch((error) => {
          // MQTT 5, 3.7.2.1: this answer to a repeated PUBREL is not an error. The PUBREC has acknowledged the message.
          if (error.code !== PACKET_ID_NOT_FOUND) throw error;
        }),
    consume(onMessage) {
      handler.resolve(onMessage);
      return client.subscribeAsync(`${topic}/#`, { qos: 1 });
    },
    close: () => client.endAsync(!reconnects || !client.connected),
  };
}
