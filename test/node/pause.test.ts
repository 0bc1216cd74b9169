/**
 * A real node that is stopped (SIGSTOP) for longer than the sessions of its members, and goes on: nobody takes its threads
 * for dead, who was in a group still is, and nothing that was acknowledged is lost.
 */
import { setTimeout as pause } from 'node:timers/promises';
import test from 'ava';
import { connect } from '../../src/client/index.ts';
import { parseServer } from '../../src/client/network/address.ts';
import { sized } from '../long.ts';
import { bareLink } from '../powercuts/node.ts';
import { checkAll, flow, untilGrown } from './flow.ts';
import { TestNode } from './harness.ts';

const SESSION_MS = 5_000;
/** In the long form also longer than a thread may be silent. */
const STOPPED_MS = sized(8_000, 45_000);
const PARTITIONS = 4;

(process.platform === 'win32' ? test.skip : test)(
  'a node that is stopped for a while goes on where it was',
  async (t) => {
    const node = await TestNode.start({ shards: 2 });
    const client = await connect({ server: node.server });
    const link = bareLink(parseServer(node.server));
    t.teardown(async () => {
      link.close();
      await client.close();
      await node.dispose();
    });
    await client.admin().createTopic('flow', { partitions: PARTITIONS });
    const flowing = flow(client, 'flow', PARTITIONS);
    const member = { call: 'heartbeat', group: 'readers', member: 'one', waitMs: 0 } as const;
    await untilGrown(flowing, 100);
    const { epoch } = await link.call({ ...member, epoch: 0, topics: ['flow'], sessionMs: SESSION_MS });
    process.kill(node.pid, 'SIGSTOP');
    await pause(STOPPED_MS);
    process.kill(node.pid, 'SIGCONT');
    t.is((await link.call({ ...member, epoch })).epoch, epoch, 'it is a member as before');
    await untilGrown(flowing, 100);
    await flowing.stop();
    t.deepEqual(flowing.failures, []);
    await checkAll(t, client, 'flow', flowing.acked);
    t.notRegex(node.output, /does not answer|crashed/);
    t.is(await node.stop(), 0);
  },
);
