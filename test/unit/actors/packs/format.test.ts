/** When a node may raise its directory to the format of packs. */
import test from 'ava';
import type { Continuation } from '../../../../actors/messaging/continuation.ts';
import { FolderFormat } from '../../../../actors/metadata-cache/folder-format.ts';
import type { Address, Context } from '../../../../runtime/actor.ts';
import { FEATURES } from '../../../../src/model/features.ts';
import type { ShardMetadata } from '../../../../src/model/metadata/shared-metadata.ts';

const JOURNAL = { node: 1, name: 'journal/0', incarnation: 1 } as Address;

function folderInFormat(format: number) {
  const replies: boolean[] = [];
  const writes: { text: string; finish: () => void }[] = [];
  const logged: object[] = [];
  const context = {
    shard: 0,
    log: { info: (fields: object) => logged.push(fields) },
    reply: (_to: Address, { isRaised }: { isRaised: boolean }) => replies.push(isRaised),
    disk: {
      replace: (_path: string, bytes: Buffer, done: (error: null) => Continuation) =>
        writes.push({ text: String(bytes), finish: () => done(null).run() }),
    },
  } as unknown as Context<Continuation>;
  const higher = [5, 6]
    .filter((one) => one > format)
    .map((one) => ({ format: one, path: 'node.json', text: `${one}` }));
  const folder = new FolderFormat(context, higher);
  const ask = (featureLevel: number): void =>
    folder.require(
      { type: 'requireFormat', request: 0, feature: 'packs' },
      { registered: true, cluster: { featureLevel } } as ShardMetadata,
      JOURNAL,
    );
  return { ask, replies, writes, logged };
}

test('the format stays while a node of the cluster cannot read packs', (t) => {
  const { ask, replies, writes } = folderInFormat(4);
  ask(FEATURES.packs.level - 1);
  t.deepEqual([replies, writes], [[false], []]);
});

test('the journal may write packs only once the new format is on disk', (t) => {
  const { ask, replies, writes } = folderInFormat(4);
  ask(FEATURES.packs.level);
  t.deepEqual([replies, writes.map(({ text }) => text)], [[], ['6']]);
  writes[0]?.finish();
  ask(FEATURES.packs.level);
  t.deepEqual([replies, writes.length], [[true, true], 1]);
});

test('a raised format is logged once', (t) => {
  const { ask, writes, logged } = folderInFormat(4);
  ask(FEATURES.packs.level);
  writes[0]?.finish();
  ask(FEATURES.packs.level);
  t.deepEqual(logged, [{ format: 6 }]);
});

test('a directory that has the format is not written again', (t) => {
  const { ask, replies, writes } = folderInFormat(FEATURES.packs.format);
  ask(FEATURES.packs.level);
  t.deepEqual([replies, writes], [[true], []]);
});
