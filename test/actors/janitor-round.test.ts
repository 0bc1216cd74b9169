/** The janitor's round through the partitions, with stand-ins for these. */
import test from 'ava';
import { makeJanitor } from '../../actors/janitor.ts';
import type { Context } from '../../runtime/actor.ts';
import { kind, World } from '../runtime/kernel/kernel-world.ts';

test('a partition that crashes once it has answered costs the next one nothing', (t) => {
  const visited: string[] = [];
  const partition = kind(({ request }, context, from) => {
    visited.push(context.self.name);
    context.reply(from, { type: 'scrubbed', request } as never);
    if (request === 64) throw new Error('as the test wants it');
  });
  const make = (context: Context) =>
    makeJanitor(context as never, '0', { freeBytesMin: 0, freeRatioMin: 0 }) as ReturnType<typeof partition.make>;
  const janitor = { ...partition, make, begins: 'start', keys: () => ['0'] } as const;
  const world = new World({ janitor, partition: { ...partition, place: () => 0 } });
  world.disk.entries = ['64', '65', '66'].map((name) => ({ name, kind: 'directory' }));
  world.clock.advance(15_000);
  t.deepEqual(visited, ['partition/64', 'partition/65', 'partition/66']);
});
