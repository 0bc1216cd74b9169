/** A standalone node reports its hanging disk, although it normally stores an alert before it sends it. */
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { createServer } from 'node:http';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { json } from 'node:stream/consumers';
import type { AlertEvent } from '../../../src/admin/alerts/evaluator.ts';
import { apiClient } from '../../support/http.ts';
import { callboard, freePort, TestNode } from '../../support/node.ts';
import { needs } from '../../support/optional.ts';
import { SlowDisk } from '../../support/slow-disk/disk.ts';
import { until } from '../../support/until.ts';

needs('linux').serial(
  'the webhook gets disk-stalled while the disk hangs, and the event is stored later',
  async (t) => {
    const folder = mkdtempSync(join(tmpdir(), 'callboard-'));
    t.teardown(() => rmSync(folder, { recursive: true }));
    const events: AlertEvent[] = [];
    const port = await freePort();
    const server = createServer(async (request, response) => {
      events.push((await json(request)) as AlertEvent);
      response.end();
    });
    await once(server.listen(port, '127.0.0.1'), 'listening');
    t.teardown(() => server.close());
    const disk = new SlowDisk(folder);
    Object.assign(process.env, disk.env);
    const flags = ['--alerts-webhook', `http://127.0.0.1:${port}/`, '--alerts-interval-ms', '1000'];
    const node = await TestNode.start({ shards: 1, flags });
    t.teardown(() => node.dispose());
    const api = apiClient(`http://127.0.0.1:${node.adminPort}`);
    const publish = () => callboard(['pub', 'readings', '21.5'], { server: node.server });
    const stalls = (all: readonly AlertEvent[]) => all.filter(({ rule }) => rule === 'disk-stalled');
    await publish();

    disk.setDelay(25_000, true);
    const published = publish();
    await until(() => stalls(events).length > 0, { timeoutMs: 60_000 });
    disk.setDelay(0);
    t.true((await api('GET /node')).storage.stallMs > 0);
    t.is(stalls((await api('GET /alerts')).items).length, 1);

    await published;
    await until(() => publish().then(() => stalls(events).length > 1), { timeoutMs: 60_000 });
    await node.stop();
    await node.startAgain();
    t.deepEqual(
      stalls(events).map(({ state }) => state),
      ['firing', 'cleared'],
    );
    t.is(stalls((await api('GET /alerts/events')).items).length, 2);
  },
);
