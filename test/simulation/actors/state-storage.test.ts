/** Acknowledged catalog and group state survives power failures with commits in flight. */
import test from 'ava';
import { id } from '../../../src/model/ids.ts';
import { ERASE_HISTORY, type MetadataDocument } from '../../../src/model/metadata/documents.ts';
import type { Topic } from '../../../src/model/topics/topic.ts';
import type { ReplyOf } from '../../../src/requests/request.ts';
import { coordinator, StorageNode } from '../../support/actors/state-storage-world.ts';
import { sized } from '../../support/long.ts';
import { seedsUpTo } from '../../support/seeds.ts';

const GROUP = 'billing';

for (const [seed, shards] of [
  [1, 1],
  [2, 2],
  [3, 2],
] as const) {
  test(`power failures lose no acknowledged commit, topic or epoch: seed ${seed}, ${shards} shard(s)`, (t) => {
    const node = new StorageNode(seed, shards);
    const create = { type: 'create', name: 'orders', partitions: 2, settings: {}, onDemand: true };
    const topic = node.ask('catalog', create).topic as Topic;
    t.is(topic.partitions.length, 2);
    const place = { topic: topic.id, partition: id<never>(0) };
    let answered = -1;
    let epoch = 0;
    let next = 1;
    for (let life = 0; life < 5; life++) {
      const found = node.ask(`metadata-cache/${shards - 1}`, { type: 'resolve', topic: 'orders', create: false });
      t.deepEqual(found.topic, topic);
      const { parts } = node.call<ReplyOf<'committed'>>({ call: 'committed', group: GROUP, places: [place] });
      t.true(
        (parts[0]?.offset ?? -1) >= answered,
        `run ${life}: offset is ${parts[0]?.offset}, but ${answered} was acknowledged`,
      );
      // The previous run's member must have survived the restart.
      const base = { call: 'heartbeat', group: GROUP, waitMs: 0 } as const;
      if (life > 0) t.is(node.call<ReplyOf<'heartbeat'>>({ ...base, member: `m${life - 1}`, epoch: -1 }).epoch, -1);
      const member = `m${life}`;
      const sessionMs = 1_800_000;
      const joined = node.call<ReplyOf<'heartbeat'>>({ ...base, member, epoch: 0, topics: ['orders'], sessionMs });
      t.true(joined.epoch > epoch, `epoch ${joined.epoch} after ${epoch}`);
      t.deepEqual(joined.assignment, [{ topic: topic.id, partitions: [0, 1] as never }]);
      epoch = joined.epoch;
      const requests: [number, number][] = [];
      for (let n = 0; n < 40; n++) {
        const offset = next++;
        const offsets = [{ ...place, offset: id<never>(offset) }];
        const ask = { call: 'commit', group: GROUP, member, epoch, offsets };
        requests.push([node.send(coordinator(GROUP), { type: 'ask', client: 'test', host: '127.0.0.1', ask }), offset]);
        node.world.clock.advance(node.world.random.below(4));
      }
      for (const [request, offset] of requests) if (node.answer(request)?.type === 'answered') answered = offset;
      node.cutPower();
    }
    t.true(answered > 0, 'some commits were acknowledged before the power failure');
    t.deepEqual(node.problems, []);
  });
}

test('power failures while the catalog erases its history lose no acknowledged change', (t) => {
  const namespace = 'plugin-state/test';
  for (const seed of seedsUpTo(sized(3, 200))) {
    const node = new StorageNode(seed, 1);
    const { clock, random } = node.world;
    const acknowledged: string[] = [];
    for (let life = 0; life < 10; life++) {
      const read = node.ask('metadata-cache/0', { type: 'readDocuments', namespace, knownVersion: -1, waitMs: 0 });
      const keys = (read.documents as MetadataDocument[]).map(({ key }) => key);
      t.deepEqual(
        acknowledged.filter((key) => !keys.includes(key)),
        [],
        `seed ${seed}`,
      );
      const sent = Array.from({ length: 1 + random.below(8) }, (_, index) => {
        const key = `${life}.${index}`;
        const writes = [{ key, json: '1' }, ...(random.below(2) === 0 ? [ERASE_HISTORY] : [])];
        const request = node.send('catalog', { type: 'writeDocuments', namespace, writes });
        clock.advance(random.below(40));
        return { key, request };
      });
      for (const { key, request } of sent)
        if (node.answer(request)?.type === 'documentsWritten') acknowledged.push(key);
      node.cutPower();
    }
    t.true((node.ask('partition/0', { type: 'describe' }).begin as number) > 0, `seed ${seed} erased nothing`);
    t.deepEqual(node.problems, []);
  }
});

test('orphaned partition directories are renamed, not deleted or reused', (t) => {
  const node = new StorageNode(4, 2);
  const create = (name: string): Topic =>
    node.ask('catalog', { type: 'create', name, partitions: 2, settings: {}, onDemand: false }).topic as Topic;
  const kept = create('kept');
  node.world.clock.advance(60_000);
  const lost = kept.partitions.map((partition) => partition + 100);
  const disk = node.world.ports('node').disk;
  for (const partition of lost) {
    const folder = `partitions/${partition}`;
    disk.makeFolder(folder, () => disk.replace(`${folder}/00000000000000000000.log`, new Uint8Array(9), () => {}));
  }
  node.world.clock.advance(1_000);
  disk.syncFolder('partitions', () => {});
  node.world.clock.advance(1_000);
  node.cutPower();
  t.deepEqual(node.ask('metadata-cache/0', { type: 'resolve', topic: 'kept', create: false }).topic, kept);
  node.cutPower();
  t.true(Math.min(...create('next').partitions) > Math.max(...lost));
  node.world.clock.advance(60_000);
  const names: string[] = [];
  node.world
    .ports('node')
    .disk.list('partitions', (_error, entries = []) => names.push(...entries.map(({ name }) => name)));
  node.world.clock.advance(1_000);
  for (const partition of lost) {
    t.true(names.includes(`${partition}.unknown`));
    t.false(names.includes(String(partition)));
  }
  t.is(node.problems.splice(0).length, 1, 'one error is logged');
});
