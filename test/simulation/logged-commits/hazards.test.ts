/** What must wait for a logged commit that is under way, and what must erase its copy. Random faults seldom hit these moments. */
import test, { type ExecutionContext } from 'ava';
import type { CoordinatorRequest } from '../../../actors/coordinator/contract.ts';
import { transactionsAddress } from '../../../actors/transactions/contract.ts';
import { Contents } from '../../../src/backup/contents.ts';
import type { Manifest } from '../../../src/backup/manifest.ts';
import type { Target } from '../../../src/backup/target.ts';
import { coordinatorOf } from '../../../src/core/group/hash.ts';
import { transactionsOf } from '../../../src/core/transaction/hash.ts';
import { id } from '../../../src/model/ids.ts';
import { ERASE_WITHIN_MS_MIN, type Topic } from '../../../src/model/topics/topic.ts';
import type { Task } from '../../../src/testing/simulation/cluster.ts';
import { RARE_HEARTBEATS } from '../../support/rare-heartbeats.ts';
import { Site } from '../disks/site.ts';
import { Cuts } from './cuts.ts';
import { attempt, createActorTopics, type Form, logOf, Process, Session, type Source } from './plugin.ts';

const GROUP = 'plugin.bank';
const CALLER = { topic: 'plugin.bank.inbox.reply', mailbox: 'c'.repeat(32) };
/** Enough for the catalog, the coordinator and each partition to have a journal of its own. */
const SHARDS = 8;
const SLOW_MS = 1_000;

const firstOf = (topic: Topic) => logOf({ topic, index: 0 });

/** Opens a task, whose commits write the values `<1>`, `<2>` and so on. */
function* openTask({ run }: Site, source: Source) {
  const session = yield* new Session(new Process(run), GROUP, source).open();
  yield* session.commit({ form: 'staged', offset: 0, writes: new Map(), replies: [] });
  let offset = 0;
  const commit = (topic: Topic, form: Form = 'logged'): Task<unknown> => {
    const writes = new Map([[firstOf(topic), [{ key: 'key', value: `<${++offset}>` }]]]);
    return session.commit({ form, offset, writes, replies: [{ ...CALLER, value: null, headers: [] }] });
  };
  return { commit, session, process: session.process, coordinator: transactionsOf(session.transaction) };
}

/** @param others the logs that must stay fast. */
function slowDown(t: ExecutionContext, { cluster, node }: Site, log: number, others: readonly number[]): void {
  t.false(others.some((other) => other % SHARDS === log % SHARDS));
  const path = (name: string) => name.startsWith(`journal/${log % SHARDS}-`);
  cluster.world.disk(node.name).faults.add({ operations: ['write'], effect: { kind: 'slow', ms: SLOW_MS }, path });
}

for (const form of ['logged', 'opened'] as const)
  test.serial(`after the reply of a commit in the ${form} form, the state topic's end covers it`, async (t) => {
    const site = new Site({}, { shards: SHARDS });
    const { run, cluster } = site;
    function* script(): Task {
      const { repartition, state } = yield* createActorTopics(run, 'bank', 1);
      const { commit, process, coordinator } = yield* openTask(site, { topic: repartition, index: 0 });
      slowDown(t, site, firstOf(state), [coordinator]);
      const isDone = cluster.spawn(commit(state, form));
      t.is((yield* process.poll(CALLER, 0)).replies.length, 1);
      t.false(isDone(), 'the reply does not wait for the state');
      const { partitions } = yield* cluster.call(cluster.client('caller'), { call: 'describeTopic', name: state.name });
      t.like(partitions, [{ end: form === 'logged' ? 1 : 2 }]);
    }
    await site.finish(script());
  });

test.serial('the group gets the offset after the batch is written, and a new owner waits for both', async (t) => {
  const site = new Site({}, { shards: SHARDS });
  const { run, cluster } = site;
  function* script(): Task {
    const source = { topic: yield* run.createTopic('input'), index: 0 };
    const output = yield* run.createTopic('orders');
    const { commit, process, coordinator } = yield* openTask(site, source);
    slowDown(t, site, firstOf(output), [coordinator, coordinatorOf(GROUP)]);
    cluster.spawn(attempt(run, commit(output)));
    yield* cluster.sleep(SLOW_MS / 2);
    t.is(yield* process.offsetOf(GROUP, source), 0);
    yield* new Session(process, GROUP, source).open();
    t.is(yield* process.offsetOf(GROUP, source), 1);
    t.is((yield* process.read(firstOf(output), 0)).entries.length, 1);
  }
  await site.finish(script());
});

test.serial('an offset is not sent again while a new owner aborts the open transaction that followed it', async (t) => {
  const site = new Site();
  const { run, cluster, node } = site;
  const { router } = node.shards[0] ?? t.fail();
  const send = router.send.bind(router);
  let sent = 0;
  router.send = (to, message, from) => {
    sent += Number((message as Partial<CoordinatorRequest>).ask?.call === 'storeOffsets');
    return send(to, message, from);
  };
  function* script(): Task {
    const source = { topic: yield* run.createTopic('input'), index: 0 };
    const output = yield* run.createTopic('orders');
    const { commit, process, session, coordinator } = yield* openTask(site, source);
    yield* commit(output);
    const places = [[firstOf(output), output.id, 0]];
    const join = {
      call: 'join',
      transaction: session.transaction,
      ...session.writer,
      places,
      groups: [],
      verify: false,
    };
    yield* process.ask(process.leaderOf(coordinator, transactionsAddress), { type: 'transact', ask: join });
    yield* new Session(process, GROUP, source).open();
    yield* cluster.sleep(SLOW_MS);
    t.is(sent, 1);
  }
  await site.finish(script());
});

test.serial('an undo copies a batch that the newer topic had accepted before its freeze', async (t) => {
  const site = new Site({}, { shards: SHARDS });
  const { run, cluster } = site;
  const client = cluster.client('operator');
  function* script(): Task {
    const [input, kept] = [yield* run.createTopic('input'), yield* run.createTopic('orders')];
    const { commit, process, coordinator } = yield* openTask(site, { topic: input, index: 0 });
    yield* commit(kept);
    yield* cluster.call(client, { call: 'deleteTopic', name: kept.name, undo: 'oops' });
    const newer = yield* run.createTopic(kept.name);
    yield* commit(newer);
    slowDown(t, site, coordinator, [0, firstOf(kept), firstOf(newer)]);
    const isDone = cluster.spawn(commit(newer));
    yield* cluster.sleep(10);
    yield* cluster.call(client, { call: 'undo', action: 'apply', id: 'oops' });
    while (!isDone()) yield* cluster.sleep(10);
    yield* commit(kept);
    const { entries } = yield* process.readToEnd(firstOf(kept));
    t.is(entries.map(({ value }) => value).join(''), '<1><2><3><4>');
  }
  await site.finish(script());
});

test.serial('a backup has the batch of a decided commit, and its offset although the group lacks that', async (t) => {
  const site = new Site({}, { shards: SHARDS });
  const { run, cluster } = site;
  const cuts = new Cuts(run);
  function* script() {
    const [input, output] = [yield* run.createTopic('input'), yield* run.createTopic('orders')];
    const { commit, process, coordinator } = yield* openTask(site, { topic: input, index: 0 });
    yield* cuts.begin();
    yield* cuts.take();
    site.diskMs = 100;
    t.not(coordinator % SHARDS, firstOf(output) % SHARDS);
    cluster.spawn(commit(output));
    yield* process.poll(CALLER, 0);
    const cut = yield* cuts.take();
    const logs = [];
    for (const log of cut.logs) logs.push({ ...log, pieces: yield* cuts.batchesOf(cut, log.log) });
    return { input, output, manifest: { metadata: Buffer.from(JSON.stringify(cut.metadata)), logs } };
  }
  const { input, output, manifest } = await site.finish(script());
  // This manifest has the bytes in place of their names.
  const target = { read: async (bytes: Uint8Array) => bytes };
  const contents = await Contents.read(target as unknown as Target, manifest as unknown as Manifest);
  t.is(contents.offsetsIn(output), 1);
  t.is(contents.groups.get(GROUP)?.get(input.id)?.get(0)?.offset, 1);
});

test.serial('a cut has the batch of a decision that the hold of an abandoned cut has delayed', async (t) => {
  const site = new Site({});
  const { run, cluster } = site;
  const cuts = new Cuts(run);
  function* script(): Task {
    const source = { topic: yield* run.createTopic('input'), index: 0 };
    const output = yield* run.createTopic('orders');
    const { commit, session, process, coordinator } = yield* openTask(site, source);
    yield* cuts.begin();
    yield* process.partition(id(coordinator), { type: 'hold', holder: 'abandoned', ms: SLOW_MS });
    cluster.spawn(commit(output));
    yield* cluster.sleep(100);
    const cut = yield* cuts.take();
    t.is(yield* cuts.offsetIn(cut, GROUP, session.transaction, source), 1);
    t.is(cut.logs.find(({ log }) => log === firstOf(output))?.end, 1);
  }
  await site.finish(script());
});

for (const nodes of [1, 3])
  test.serial(
    `erasure covers the copy in the coordinator's log, on ${nodes === 1 ? 'one node' : 'three'}`,
    async (t) => {
      const site = new Site(RARE_HEARTBEATS, { nodes });
      const { run, cluster } = site;
      const holders = (): string[] =>
        cluster.nodes.flatMap(({ name }) => {
          const disk = cluster.world.disk(name);
          return [...disk.backUp().keys()].filter((path) => Buffer.from(disk.peek(path)).includes('key\u0006<1>'));
        });
      function* script(): Task {
        const input = yield* run.createTopic('input');
        const output = yield* run.createTopic('orders', 1, { eraseWithinMs: ERASE_WITHIN_MS_MIN, retentionMs: 1_000 });
        const { commit } = yield* openTask(site, { topic: input, index: 0 });
        yield* commit(output);
        t.not(holders().length, 0);
        yield* cluster.sleep(1_000 + ERASE_WITHIN_MS_MIN);
        t.deepEqual(holders(), []);
      }
      await site.finish(script());
    },
  );
