/**
 * A platform and three teams apply, change, revert and prune their files in random order on three nodes, while messages
 * wait in their queues. TEAM_STEPS makes the run longer, and TEST_SEED_OFFSET changes it.
 */
import test from 'ava';
import fc from 'fast-check';
import { connect } from '../../../src/client/index.ts';
import { commandsOf, PASSWORD, SECURED } from '../../support/cli/apply.ts';
import { seedOf } from '../../support/seeds.ts';
import { startCluster } from '../../support/start.ts';
import { until } from '../../support/until.ts';

const TEAMS = ['orders', 'payments', 'mail'];
const OWNERS = ['platform', ...TEAMS];
const STEP = fc.record({
  owner: fc.constantFrom(...OWNERS),
  version: fc.constantFrom(0, 1, 2),
  prunes: fc.constantFrom(true, true, false),
  node: fc.constantFrom(0, 1, 2),
});
/** The queues of each version of a file. Each has a topic of its name. */
const QUEUES = [['events'], ['events', 'jobs'], ['events', 'jobs', 'extra']];
/** A team's program creates this job queue, and no file has it. */
const IN_CODE = 'code-jobs';
const isJobs = (queue: string): boolean => queue.endsWith('jobs');

function fileOf(owner: string, version: number): object {
  const names = (QUEUES[version] as string[]).map((name) => `${owner}.${name}`);
  const subject = `${owner}.typed${version}-value`;
  const common = {
    schemas: {
      subjects: [{ name: subject, versions: [{ schema: `{"type":"fixed","name":"${owner}","size":${version + 1}}` }] }],
    },
    topics: [
      ...names.map((name) => ({ name, partitions: 1, settings: { retentionMs: `${10 + version}d` } })),
      { name: `${owner}.typed`, partitions: 1, schema: { value: subject } },
    ],
    queues: names.map((name) => ({
      name,
      topics: name,
      settings: { jobs: isJobs(name), leaseMs: `${1 + version}min` },
    })),
  };
  if (owner !== 'platform') {
    const guests = TEAMS.filter((app) => app !== owner).slice(0, version);
    return { ...common, grants: guests.map((app) => ({ app, consume: `${owner}.events` })) };
  }
  const apps = TEAMS.map((name) => ({
    name,
    partitionsMax: 50 + version,
    consume: version > 0 ? 'platform.events' : [],
  }));
  const users = TEAMS.map((name) => ({ name, password: PASSWORD }));
  return { ...common, users, apps, rules: [], quotas: [], amqp: [], repeats: [] };
}

test('the files of a platform and of three teams lose nothing, in whichever order they are applied', async (t) => {
  const steps = fc.sample(fc.noBias(STEP), { seed: seedOf(1), numRuns: Number(process.env.TEAM_STEPS ?? 5) });
  t.timeout(60_000 + steps.length * 20_000);
  const cluster = await startCluster({ settings: SECURED });
  t.teardown(() => cluster.stop());
  const server = cluster.nodes.map((node) => node.server).join();
  const logIn = (owner: string) =>
    connect({ server, user: owner === 'platform' ? 'admin' : owner, password: PASSWORD });
  const run = (owner: string, node: number, words: string, input = '') =>
    commandsOf(cluster.nodes[node]?.server as string)(
      owner === 'platform' ? words : `${words} --app ${owner}`,
      input,
      owner === 'platform' ? 'admin' : owner,
    );
  /** The acknowledged messages that no worker has finished, by queue. */
  const waiting = new Map<string, Set<string>>();
  let sent = 0;

  async function send(owner: string, names: readonly string[]): Promise<void> {
    await using client = await logIn(owner);
    for (const queue of names.map((name) => `${owner}.${name}`)) {
      const value = `message-${sent++}`;
      await (isJobs(queue) ? client.jobs(queue).add(value, {}) : client.producer().send({ topic: queue, value }));
      waiting.set(queue, (waiting.get(queue) ?? new Set<string>()).add(value));
    }
  }

  /** Every waiting message must arrive, and no other. */
  async function finishAll(owner: string): Promise<void> {
    await using client = await logIn(owner);
    for (const [queue, values] of [...waiting].filter(([name]) => name.startsWith(`${owner}.`))) {
      const finish = (value: string): void => void t.true(values.delete(value), `${queue} repeats ${value}`);
      if (isJobs(queue)) void client.jobs(queue).work(({ name }) => finish(name));
      else void client.queue({ queue, topics: queue }).run((message) => finish(message.text() ?? ''));
      await until(async () => {
        const { ready, leased } = await client.admin().queues.describe(queue);
        return ready + leased === 0;
      });
      t.deepEqual([...values], [], `${queue} has lost messages`);
      waiting.delete(queue);
    }
  }

  const first = OWNERS.map((owner) => ({ owner, version: 2, prunes: true, node: 0 }));
  const exports = new Map<string, string>();
  let refusals = 0;
  for (const { owner, version, prunes, node } of [...first, ...steps]) {
    const label = `${owner} applies version ${version}${prunes ? ' with --prune' : ''} at node ${node}`;
    const apply = (flags = '') =>
      run(owner, node, `apply -${prunes ? ' --prune' : ''}${flags}`, JSON.stringify(fileOf(owner, version)));
    const kept = (QUEUES[version] as string[]).map((name) => `${owner}.${name}`);
    if (prunes && [...waiting.keys()].some((queue) => queue.startsWith(`${owner}.`) && !kept.includes(queue))) {
      t.like(await apply(), { code: 2, out: '' }, label);
      refusals++;
      await finishAll(owner);
    }
    t.like(await apply(), { code: 0, err: '' }, label);
    t.like(await apply(' --check'), { code: 0, out: 'Nothing to change.\n' }, label);
    await send(owner, [...(QUEUES[version] as string[]), ...(owner === 'platform' ? [] : [IN_CODE])]);
    for (const team of TEAMS.filter((name) => name === owner || exports.has(name))) {
      const { out } = await run(team, node, 'export');
      if (team !== owner) t.is(out, exports.get(team) as string, `${label}, which has changed ${team}`);
      exports.set(team, out);
    }
  }
  for (const owner of OWNERS) await finishAll(owner);
  t.true(refusals > 0);
  t.log(`${sent} messages, and ${refusals} prunes that were refused`);
});
