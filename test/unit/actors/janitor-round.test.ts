/** The janitor's scrub round, with fake partitions. */
import test from 'ava';
import { makeJanitor } from '../../../actors/janitor.ts';
import type { Context } from '../../../runtime/actor.ts';
import { id } from '../../../src/model/ids.ts';
import { ShardMetadata } from '../../../src/model/metadata/shared-metadata.ts';
import { kind, World } from '../../support/runtime/kernel/kernel-world.ts';

test('a partition that crashes after replying does not make the round skip the next', (t) => {
  const visited: string[] = [];
  const partition = kind(({ request }, context, from) => {
    visited.push(context.self.name);
    context.reply(from, { type: 'scrubbed', request } as never);
    if (request === 64) throw new Error('injected failure');
  });
  const make = (context: Context) =>
    makeJanitor(context as never, '0', {
      freeBytesMin: 0,
      freeRatioMin: 0,
      metadata: new ShardMetadata(id(1)),
    } as never) as ReturnType<typeof partition.make>;
  const janitor = { ...partition, make, begins: 'start', keys: () => ['0'] } as const;
  const world = new World({ janitor, partition: { ...partition, place: () => 0 } });
  world.disk.entries = ['64', '65', '66'].map((name) => ({ name, kind: 'directory' }));
  world.clock.advance(15_000);
  t.deepEqual(visited, ['partition/64', 'partition/65', 'partition/66']);
});
