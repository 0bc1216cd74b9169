/**
 * Suspends a node with SIGSTOP for longer than a group session. After it resumes, no thread is declared dead, no member
 * has expired and no acknowledged record is lost.
 */
import { setTimeout as pause } from 'node:timers/promises';
import { connect } from '../../src/client/index.ts';
import { parseServer } from '../../src/client/network/address.ts';
import { checkAll, flow, untilGrown } from '../support/flow.ts';
import { bareLink } from '../support/in-process-node.ts';
import { sized } from '../support/long.ts';
import { TestNode } from '../support/node.ts';
import { needs } from '../support/optional.ts';
import { shardsOr } from '../support/shards.ts';

const SESSION_MS = sized(2_500, 5_000);
/** In long runs, the pause also exceeds the thread liveness timeout. */
const STOPPED_MS = sized(4_000, 45_000);
const PARTITIONS = 4;

needs('posix')('a suspended node resumes without losing members or records', async (t) => {
  const node = await TestNode.start({ shards: shardsOr(2) });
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
  t.is((await link.call({ ...member, epoch })).epoch, epoch, 'the member has not expired');
  await untilGrown(flowing, 100);
  await flowing.stop();
  t.deepEqual(flowing.failures, []);
  await checkAll(t, client, 'flow', flowing.acked);
  t.notRegex(node.output, /unresponsive|crashed/);
  t.is(await node.stop(), 0);
});
