/** A mirror works between a node of the previous release and one of this release, in both directions. */
import { connect } from '../../../src/client/index.ts';
import { binOf, checkOut, connectOf, PREVIOUS_RELEASE } from '../../support/check-out.ts';
import { differences } from '../../support/compatibility/compare.ts';
import { fillQueue, listAll } from '../../support/compatibility/jobs/contents.ts';
import { site } from '../../support/mirror/support.ts';
import { TestNode } from '../../support/node.ts';
import { needs } from '../../support/optional.ts';

const test = needs('posix', 'history');

for (const [from, to] of [
  ['old', 'new'],
  ['new', 'old'],
] as const)
  test.serial(`the ${to} node promotes its mirror of the ${from} node, and has its jobs`, async (t) => {
    const [node, current] = [await TestNode.start({ bin: binOf(PREVIOUS_RELEASE) }), await site()];
    t.teardown(() => Promise.all([node.dispose(), current.stop()]));
    const open = async (connectTo: typeof connect, server: string) => {
      const client = await connectTo({ server });
      // One job keeps running, and the client would wait for it.
      t.teardown(() => client.close({ signal: AbortSignal.abort() }));
      return client;
    };
    const sites = {
      old: { client: await open(await connectOf(checkOut(PREVIOUS_RELEASE)), node.server), from: [node.kafka] },
      new: { client: await open(connect, current.server), from: current.from },
    };
    const [source, standby] = [sites[from], sites[to]];

    await fillQueue(source.client, 'mails');
    const listed = await listAll(source.client.jobs('mails'));
    const { mirrors } = standby.client.admin();
    await mirrors.create('jobs', { from: source.from });
    await mirrors.promote('jobs', { idleMs: 0, timeoutMs: 120_000 });
    const jobs = standby.client.jobs('mails');
    t.deepEqual(differences(listed, await listAll(jobs)), []);
    for (const id of ['delayed', 'waiting', 'running', 'retrying'])
      t.true((await jobs.add('mail', 0, { id })).duplicate);
  });
