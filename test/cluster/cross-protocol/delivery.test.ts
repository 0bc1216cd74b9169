/** A client of each protocol on each of three nodes publishes, and all fifteen must receive every message intact. */
import test from 'ava';
import { CLIENTS, type Message } from '../../support/cross-protocol/clients.ts';
import { PROTOCOLS, startSecureCluster } from '../../support/cross-protocol/cluster.ts';
import { until } from '../../support/until.ts';

const EVERY_BYTE = Buffer.from(Array.from({ length: 256 }, (_, byte) => byte));

/** The binary payload is larger than a TLS record. */
const messagesOf = (sender: string): Message[] => [
  { key: `${sender}-größe`, payload: Buffer.from(`${sender} 你好`), headers: { sender, città: 'Zürich 東京' } },
  { key: `${sender}-binary`, payload: Buffer.alloc(20_000, EVERY_BYTE), headers: { sender, Count: '007' } },
];

test('every protocol reads the payload, key and headers of every other, with TLS and accounts', async (t) => {
  const { cluster, stop } = await startSecureCluster();
  t.teardown(stop);
  const errors: string[] = [];
  const connecting = PROTOCOLS.flatMap((protocol) =>
    cluster.nodes.map(async (node) => {
      const name = `${protocol}-${node.id}`;
      const received: Message[] = [];
      const client = await CLIENTS[protocol]({
        node,
        timeoutMs: 60_000,
        onMessage: (message) => received.push(message),
        onError: (error) => errors.push(`${name}: ${error.message}`),
      });
      return { name, client, received };
    }),
  );
  t.teardown(() => Promise.allSettled(connecting.map(async (peer) => (await peer).client.close())));
  const peers = await Promise.all(connecting);

  await Promise.all(peers.flatMap(({ name, client }) => messagesOf(name).map(client.send)));

  const sent = peers.flatMap(({ name }) => messagesOf(name));
  for (const { name, received } of peers) {
    await until(`${name} has every message`, () => received.length >= sent.length || errors.length > 0);
    t.deepEqual(errors, []);
    t.deepEqual(received.map(({ key }) => key).sort(), sent.map(({ key }) => key).sort(), `the keys at ${name}`);
    for (const { key, payload, headers } of sent) {
      const message = received.find((candidate) => candidate.key === key) as Message;
      t.true(payload.equals(message.payload), `the payload of ${key} at ${name}`);
      // Protocols add headers for their own fields, such as `mqtt.qos`.
      t.like(message.headers, headers, `the headers of ${key} at ${name}`);
    }
  }
});
