/** The AMQP features that 0.1.0 would misroute make it refuse the folder. */
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { ConfirmChannel } from 'amqplib';
import test from 'ava';
import { open, send, startAmqpNode } from '../../support/amqp/harness.ts';
import { until } from '../../support/until.ts';

const USES: Record<string, (channel: ConfirmChannel) => Promise<unknown>> = {
  'a consistent-hash exchange': (channel) => channel.assertExchange('hashed', 'x-consistent-hash'),
  'a held message': (channel) => send(channel, '', 'a', { headers: { 'x-delay': 60_000 } }, 'amq.fanout'),
};

for (const [name, use] of Object.entries(USES))
  test.serial(`${name} raises the folder to format 3`, async (t) => {
    const data = mkdtempSync(join(tmpdir(), 'callboard-'));
    const node = await startAmqpNode({ data, shards: 1 });
    t.teardown(() => node.stop().finally(() => rmSync(data, { recursive: true })));
    const format = (): number => JSON.parse(readFileSync(join(data, 'node.json'), 'utf8')).format;
    const { channel } = await open(t, node.port);
    await channel.assertExchange('later', 'x-delayed-message', { arguments: { 'x-delayed-type': 'fanout' } });
    await channel.bindExchange('later', 'amq.fanout', '');
    t.is(format(), 2);
    await use(channel);
    if (name === 'a held message') await until(() => format() === 3);
    t.is(format(), 3);
  });
