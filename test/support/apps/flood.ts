/** A worker that sends as fast as it can in every protocol, also after refusals, and reports each one's first refusal. */
import { randomBytes } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { parentPort, workerData } from 'node:worker_threads';
import { CLIENTS, type Created } from './clients.ts';

const IN_FLIGHT = 4;
const RETRY_MS = 20;
const app: Created = workerData;
const value = Buffer.from(`${app.name} ${randomBytes(8_192).toString('hex')}`);
const refused = new Set<string>();
const clients = await Promise.all(
  Object.entries(CLIENTS).map(async ([protocol, open]) => ({ protocol, client: await open(app, app.name) })),
);

parentPort?.postMessage(null);
for (const { protocol, client } of clients)
  for (let lane = 0; lane < IN_FLIGHT; lane++)
    void (async () => {
      for (;;)
        await client.send(value).catch((error) => {
          if (!refused.has(protocol)) parentPort?.postMessage([protocol, String(error)]);
          refused.add(protocol);
          return sleep(RETRY_MS);
        });
    })();
