/** Moves a business id under load. */
import { setTimeout as sleep } from 'node:timers/promises';
import type { ExecutionContext } from 'ava';
import { cli } from '../../../src/cli/index.ts';
import { BusinessId, connect } from '../../../src/client/index.ts';
import { testConsole, testDependencies } from '../console.ts';
import { sized } from '../long.ts';
import { startCluster } from '../start.ts';
import { until } from '../until.ts';
import { numbers, valuesIn } from './embedded.ts';

export async function startSite() {
  const cluster = await startCluster();
  const client = await connect({ servers: cluster.servers });
  return { client, server: cluster.servers.join(), stop: () => client.close().finally(() => cluster.stop()) };
}

type Site = Awaited<ReturnType<typeof startSite>>;

async function runBusiness(site: Site, line: string): Promise<string> {
  const console = testConsole('', { CALLBOARD_SERVER: site.server });
  if ((await cli(['business', ...line.split(' ')], testDependencies(), console)) !== 0) throw new Error(console.err());
  return console.out();
}

export async function moveUnderLoad(t: ExecutionContext, west: Site, east: Site): Promise<void> {
  const business = (line: string) => runBusiness(east, line);
  await business(`move clicks --to ${west.server}`);
  await using sender = new BusinessId(east.client, 'clicks');
  await using receiver = new BusinessId(east.client, 'clicks');
  const received: string[] = [];
  const backlog = Promise.withResolvers<void>();
  const consuming = receiver.consume({ group: 'report', autoCommitMs: 50 }, async (message) => {
    if (received.push(String(message.value)) > 100) await backlog.promise;
  });
  let count = 0;
  const sendUntilMoved = async (): Promise<void> => {
    for (let moved = 0; moved < sized(1_000, 20_000); await sleep(5)) {
      const sent = await Promise.all(numbers(200).map((key) => sender.send({ key, value: String(count++) })));
      moved += sent.filter(({ topic }) => topic === 'clicks-east').length;
    }
  };
  const sending = sendUntilMoved();
  await until('a backlog', async () => received.length > 100 && count > sized(1_000, 20_000));
  await business(`move clicks --to ${east.server} --topic clicks-east`);
  await t.throwsAsync(business('retire clicks'), { message: /group report has not consumed/ });
  backlog.resolve();
  await sending;
  await west.client.producer().send({ topic: 'clicks', value: String(count++) });

  await until('the drain', () => business('retire clicks'), { retryErrors: true });
  await until(
    'the member to leave',
    async () => (await west.client.admin().describeGroup('report')).members.length === 0,
    { retryErrors: true },
  );
  t.deepEqual(JSON.parse(await business('describe clicks --json')), [
    { server: east.server, topic: 'clicks-east', state: 'current' },
  ]);
  t.true((await valuesIn(east.client, 'clicks-east')).length >= 1_000);

  await business(`move clicks --to ${west.server}`);
  await until('the move back', async () => (await sender.send({ value: String(count++) })).topic === 'clicks', {
    retryErrors: true,
  });
  await until('all messages', async () => received.length >= count);
  await receiver.close();
  await consuming;
  t.is(received.sort().join(), numbers(count).sort().join());
}
