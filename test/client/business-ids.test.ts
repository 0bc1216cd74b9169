/** Moves a business id between two standalone nodes, and between two clusters. */
import { setTimeout as sleep } from 'node:timers/promises';
import test, { type ExecutionContext } from 'ava';
import { cli } from '../../src/cli/index.ts';
import { BusinessId, CallboardError, connect } from '../../src/client/index.ts';
import { testConsole, testDependencies } from '../support/console.ts';
import { sized } from '../support/long.ts';
import { needs } from '../support/optional.ts';
import { startCluster } from '../support/start.ts';
import { until } from '../support/until.ts';
import { embedded, numbers, valuesIn } from './embedded.ts';

async function startSite() {
  const cluster = await startCluster();
  const client = await connect({ servers: cluster.servers });
  return { client, server: cluster.servers.join(), stop: () => client.close().finally(() => cluster.stop()) };
}

type Site = Awaited<ReturnType<typeof startSite>>;

const west = await embedded();
const east = await embedded();
test.after.always(() => Promise.all([west.stop(), east.stop()]));

async function runBusiness(site: Site, line: string): Promise<string> {
  const console = testConsole('', { CALLBOARD_SERVER: site.server });
  if ((await cli(['business', ...line.split(' ')], testDependencies(), console)) !== 0) throw new Error(console.err());
  return console.out();
}

async function moveUnderLoad(t: ExecutionContext, west: Site, east: Site): Promise<void> {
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

test('an id moves under load, with a backlog and a late sender, and each message arrives once', (t) =>
  moveUnderLoad(t, west, east));

needs('ci')('an id moves under load between clusters of three nodes', async (t) => {
  const from = await startSite();
  t.teardown(from.stop);
  const to = await startSite();
  t.teardown(to.stop);
  await moveUnderLoad(t, from, to);
});

test('unknown ids, invalid targets and handler errors are reported', async (t) => {
  await using id = new BusinessId(east.client, 'errors');
  await t.throwsAsync(id.move({ server: west.server, topic: 'not valid' }), { code: 'INVALID_NAME' });
  const unplaced = await t.throwsAsync(id.send({}), { instanceOf: CallboardError, message: /has no location/ });
  t.regex(unplaced.hint, /business move/);
  await id.move({ server: west.server });
  await east.client.producer().send({ topic: 'business.errors', value: 'not a move' });
  await id.send({ value: 'poison' });
  await id.move({ server: east.server });
  await t.throwsAsync(id.retire(), { message: /no group has/ });
  await t.throwsAsync(
    id.consume({ group: 'errors' }, (message) => void message.json()),
    { message: /not valid JSON/ },
  );
  await id.retire({ force: true });
  t.is((await id.locations()).length, 1);
});

test('a send that waits for a lost cluster fails when that is retired', async (t) => {
  const lost = await embedded();
  await using id = new BusinessId(east.client, 'lost', { producer: { deliveryTimeoutMs: 600_000 } });
  await id.move({ server: lost.server });
  await id.send({ value: 'stored' });
  await lost.stop();
  const failed = t.throwsAsync(id.send({ value: 'waiting' }), { code: 'CLOSED' });
  await id.move({ server: east.server });
  await id.retire({ force: true });
  await failed;
  await id.send({ value: 'moved' });
  t.deepEqual(await valuesIn(east.client, 'lost'), ['moved']);
});
