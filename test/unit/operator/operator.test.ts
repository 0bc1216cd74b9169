/** The operator's test cannot go stale, and its plans, ledger and shrinking work as it assumes. */
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import test from 'ava';
import { fullCommandTree } from '../../../bin/tools/pages/commands.ts';
import { advanceClock, DAY_MS, withOwnClock } from '../../support/operator/clock.ts';
import { consumerNamed } from '../../support/operator/consumers.ts';
import { EXEMPT, READ_ONLY } from '../../support/operator/coverage.ts';
import { layoutOf } from '../../support/operator/layout.ts';
import { isOwed, Ledger } from '../../support/operator/ledger.ts';
import { ACTIONS, plan, planWithStandby } from '../../support/operator/plan.ts';
import { adminRoutes } from '../../support/operator/routes.ts';
import { shrink } from '../../support/operator/shrink.ts';

type Command = Awaited<ReturnType<typeof fullCommandTree>>;
const commandsOf = ({ commands }: Command): string[] =>
  commands.flatMap((one) =>
    one.commands.length === 0 ? one.name() : commandsOf(one).map((rest) => `${one.name()} ${rest}`),
  );

test('every command and route is a step, is read-only, or is exempt with a reason', async (t) => {
  const routes = await adminRoutes();
  const changingRoutes = routes
    .filter((route) => !route.startsWith('GET '))
    .map((route) => route.replace('/api/v1', ''));
  const surface = [...commandsOf(await fullCommandTree()), ...changingRoutes];
  const listed = [...ACTIONS.flatMap(({ covers }) => covers), ...READ_ONLY, ...Object.values(EXEMPT).flat()];
  const advice = 'Add a step in test/support/operator/steps, or an entry in test/support/operator/coverage.ts.';
  t.deepEqual(
    surface.filter((one) => !listed.includes(one)),
    [],
    advice,
  );
  t.deepEqual(
    listed.filter((one, index) => !surface.includes(one) || listed.indexOf(one) < index),
    [],
    'These do not exist, or are listed twice.',
  );
});

test('a seed always draws the same steps, and 200 seeds draw every action', (t) => {
  const cluster = (seed: number) => layoutOf(seed, { isCluster: true, shards: 1 });
  t.deepEqual(plan(7, 20, cluster(7)), plan(7, 20, cluster(7)));
  const drawn = new Set(
    Array.from({ length: 200 }, (_, seed) =>
      [...plan(seed, 20, cluster(seed)), ...planWithStandby(seed, 9, cluster(seed))].map(({ action }) => action),
    ).flat(),
  );
  t.deepEqual(
    ACTIONS.filter((action) => !drawn.has(action)).map(({ name }) => name),
    [],
  );
});

test('the ledger forbids a repeat of a committed message, unless a step has permitted it', (t) => {
  const [ledger, uplink, db] = [new Ledger(), consumerNamed('uplink'), consumerNamed('db')];
  const { id } = Object.assign(ledger.open('shop.orders', 'key'), { isAcknowledged: true });
  const forbidden = () => [uplink, db].map((consumer) => ledger.entry(consumer, id)?.forbiddenRepeats);
  const handle = () => [uplink, db].map((consumer) => ledger.handle(consumer, id));
  const commit = () => Object.assign(ledger.entry(uplink, id) ?? {}, { isCommitted: true });
  handle();
  handle();
  t.deepEqual(forbidden(), [0, 1], 'only an exactly-once consumer may not repeat an uncommitted message');
  commit();
  ledger.beginStep();
  ledger.permitRepeat(uplink);
  ledger.demandReplay(uplink, 'shop.orders');
  t.is(ledger.entries(uplink, isOwed).length, 1);
  handle();
  t.is(ledger.entries(uplink, isOwed).length, 0);
  commit();
  handle();
  t.deepEqual(forbidden(), [1, 3]);
});

test('the ledger notices when an ordered queue passes over a message that it still owes', (t) => {
  const [ledger, postings] = [new Ledger(), consumerNamed('shop.postings')];
  const first = Object.assign(ledger.open('shop.transfers', 'key'), { isAcknowledged: true });
  const second = ledger.open('shop.transfers', 'key', first);
  t.is(ledger.overtakenBy(postings, second.id), first);
  ledger.handle(postings, first.id);
  t.is(ledger.overtakenBy(postings, second.id), undefined);
});

test("a seed's clock advances for that seed and its nodes, and not for a seed beside it", async (t) => {
  const daysAhead = (time: number) => Math.round((time - performance.timeOrigin) / DAY_MS);
  const runSeed = async (days: number) => {
    const env = { ...process.env, ...advanceClock(days * DAY_MS) };
    const { stdout } = await promisify(execFile)(process.execPath, ['--print', 'String(Date.now())'], { env });
    return [Date.now(), Number(stdout)].map(daysAhead);
  };
  const [one, other] = await Promise.all([8, 30].map((days) => withOwnClock(() => runSeed(days))));
  t.deepEqual({ one, other, outside: daysAhead(Date.now()) }, { one: [8, 8], other: [30, 30], outside: 0 });
});

test('shrinking keeps only the steps that the failure needs, and stops when its time is over', async (t) => {
  const steps = Array.from({ length: 20 }, (_, index) => index);
  const fails = async (some: readonly number[]) => [3, 4, 17].every((step) => some.includes(step));
  t.deepEqual(await shrink(steps, fails, () => false), [3, 4, 17]);
  t.deepEqual(await shrink(steps, fails, () => true), steps);
});
