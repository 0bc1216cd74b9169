/** Lookups by key stay right when a log changes under the index that the lookup actor remembers. */
import test from 'ava';
import type { TopicChange } from '../../../src/client/index.ts';
import { SimulatedCluster } from '../../../src/testing/simulation/cluster.ts';
import { startFault } from '../../../src/testing/simulation/faults.ts';
import type { SimulatedNode } from '../../../src/testing/simulation/node.ts';
import { Programs } from './programs.ts';

const topic = 'keys';
/** One round of these is enough for a run of the key index. */
const KEYS = Array.from({ length: 400 }, (_, n) => `k${n}`);
const SAMPLE = ['k0', 'k207', 'k399'];
/** Far shorter than the time for which an unused index is remembered. */
const POLL_MS = 500;

async function scene(cluster: SimulatedCluster, programs: Programs, settings: TopicChange['settings']) {
  const { client } = await programs.start();
  const admin = client.admin();
  const producer = client.producer();
  const create = () => admin.createTopic(topic, { partitions: 1, settings: { segmentMs: 1_000, ...settings } });
  const offsetsOf = async (key: string): Promise<number[]> => {
    const offsets: number[] = [];
    for await (const { offset } of client.find({ topic, key })) offsets.push(offset);
    return offsets;
  };
  /** The offsets of each key of the sample. */
  const find = () => Promise.all(SAMPLE.map(offsetsOf));
  await create();
  return {
    admin,
    create,
    find,
    /** Returns the offset of each key of the sample. */
    async send(keys = KEYS): Promise<number[]> {
      const sent = await Promise.all(keys.map((key) => producer.send({ topic, key, value: 'x'.repeat(200) })));
      await programs.sleep(2_000);
      return SAMPLE.map((key) => sent[keys.indexOf(key)]?.offset as number);
    },
    async findUntil(isDone: (found: number[][]) => boolean): Promise<void> {
      while (!isDone(await find())) await programs.sleep(POLL_MS);
    },
    /** A lookup of an absent key reads nothing once the index is remembered. */
    async isRemembered(): Promise<boolean> {
      const readBytes = () => cluster.nodes.reduce((sum, node) => sum + node.total('lookup_read_bytes'), 0);
      await find();
      const before = readBytes();
      return (await offsetsOf('absent')).length === 0 && readBytes() === before;
    },
    async leader(): Promise<SimulatedNode> {
      const { placement } = await admin.describeTopic(topic);
      return cluster.nodes.find(({ id }) => id === placement?.[0]?.leader) as SimulatedNode;
    },
  };
}

const byKey = (...rounds: number[][]): number[][] => SAMPLE.map((_, at) => rounds.map((round) => round[at] as number));

for (const keyIndex of [true, false]) {
  const simulated = (
    title: string,
    { nodes, ...settings }: NonNullable<TopicChange['settings']> & { readonly nodes?: number },
    steps: (
      check: (found: unknown, expected: unknown) => void,
      tools: Awaited<ReturnType<typeof scene>>,
      cluster: SimulatedCluster,
    ) => Promise<void>,
  ): void =>
    test.serial(`lookups with keyIndex=${keyIndex} follow ${title}`, async (t) => {
      const size = nodes === undefined ? { standalone: true } : { nodes };
      const cluster = new SimulatedCluster({
        seed: 1,
        ...size,
        shards: () => 1,
        settings: { 'undo.keepMs': 3_600_000 },
      });
      const programs = new Programs(cluster);
      cluster.runUntil(() => cluster.problems.length === 0, 60_000, 'the cluster');
      const tools = scene(cluster, programs, { keyIndex, ...settings });
      await programs.run(
        tools.then((ready) => steps(t.deepEqual, ready, cluster)),
        1_800_000,
      );
    });

  simulated('a compaction', {}, async (check, { admin, send, find, findUntil, isRemembered }) => {
    const rounds = [await send(), await send(), await send()];
    check([await find(), await isRemembered()], [byKey(...rounds), true]);
    await admin.alterTopic(topic, { settings: { cleanup: 'compact', dirtyRatioMin: 0 } });
    await send(['closes the segment']);
    await findUntil((found) => {
      check(
        found.map((offsets) => offsets.at(-1)),
        rounds[2],
      );
      return found.every(({ length }) => length === 1);
    });
    const later = await send(SAMPLE);
    check(
      (await find()).map((offsets) => offsets.at(-1)),
      later,
    );
  });

  simulated('retention and its undo', {}, async (check, { admin, send, find, findUntil, isRemembered }) => {
    const rounds = [await send(), await send()];
    check([await find(), await isRemembered()], [byKey(...rounds), true]);
    const later = await send();
    await admin.alterTopic(topic, { settings: { retentionBytes: 1_000 } });
    await findUntil((found) => found.every(({ length }) => length === 1));
    check([await find(), await isRemembered()], [byKey(later), true]);
    await admin.undo.apply((await admin.undo.list())[0]?.id ?? '');
    check(await find(), byKey(...rounds, later));
  });

  simulated('a deletion and its undo', {}, async (check, { admin, create, send, find, isRemembered }) => {
    const round = await send();
    check([await find(), await isRemembered()], [byKey(round), true]);
    await admin.deleteTopic(topic);
    await admin.undo.apply((await admin.undo.list())[0]?.id ?? '');
    const later = await send(SAMPLE);
    check(await find(), byKey(round, later));
    await admin.deleteTopic(topic);
    await create();
    const anew = await send(KEYS.toReversed());
    check(await find(), byKey(anew));
  });

  simulated('changes of the leader', { nodes: 3 }, async (check, tools, cluster) => {
    const { admin, send, find, isRemembered, leader } = tools;
    const rounds = [await send()];
    const first = await leader();
    check([await find(), await isRemembered()], [byKey(...rounds), true]);
    const other = cluster.nodes.find((node) => node !== first) as SimulatedNode;
    for (const node of [other, first]) {
      await admin.transferLeader(topic, 0, node.id);
      rounds.push(await send(SAMPLE));
      check([await find(), (await leader()).id], [byKey(...rounds), node.id]);
    }
    startFault(cluster, 'power cut', first);
    rounds.push(await send());
    check(await find(), byKey(...rounds));
  });
}
