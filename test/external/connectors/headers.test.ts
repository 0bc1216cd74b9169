/** An outgoing bridge sends all headers of a message, or makes it a dead letter. */

import { ADAPTERS } from '../../support/connectors/adapters.ts';
import { startConnectors } from '../../support/connectors/harness.ts';
import { startMosquitto, watch } from '../../support/connectors/peers.ts';
import { BINARY, testUnfitHeaders, UNFIT } from '../../support/connectors/unfit-headers.ts';
import { needs } from '../../support/optional.ts';
import { until } from '../../support/until.ts';

for (const adapter of ADAPTERS.filter(({ name }) => name in UNFIT)) testUnfitHeaders(adapter);

needs('mosquitto')('a key that cannot be part of an MQTT name travels as a user property', async (t) => {
  const { port } = await startMosquitto(t);
  const { packets } = await watch(t, port);
  const { producer } = await startConnectors(t, {
    c: { from: { topic: 'in' }, to: { mqtt: `mqtt://127.0.0.1:${port}` } },
  });
  await producer.sendBatch(['a', 'a#b', BINARY, '#'.repeat(70_000)].map((key) => ({ topic: 'in', key, value: 'v' })));
  await until(() => packets.length === 4);
  t.deepEqual(
    packets.map(({ topic, properties }) =>
      [topic, ...Object.entries(properties?.userProperties ?? {}).slice(0, -1)].join(),
    ),
    ['in/a', 'in,callboard-key,a#b', 'in,callboard-key-base64,AP8=', 'in'],
  );
});
