/**
 * Records the files that test/simulation/actors/packs/crowded.test.ts reads:
 * `node test/support/compatibility/recording/record-crowded-journal.ts CHECKOUT`, with a checkout of commit 8a495fd4. In that
 * release the journal appended for packed partitions, which then needed no chunk.
 */
import { resolve } from 'node:path';
import type { PackWorld } from '../../actors/packs/world.ts';
import { batch } from '../../storage-world.ts';
import { CROWD, CROWDED_OPTIONS, LARGE, SMALL } from '../crowded-journal.ts';
import { writeArchive } from '../fixtures.ts';

const GROUP = 100;
const release = await import(resolve(process.argv[2] ?? '', 'test/support/actors/packs/world.ts'));
const world: PackWorld & { readonly journaledFirst: number } = new release.PackWorld(CROWDED_OPTIONS);

function writeTo(partitions: readonly number[], value: string): void {
  const sent = partitions.map((partition) => world.append(partition, batch([value])));
  if (!world.until(() => sent.every((request) => typeof world.outcome(request) === 'number')))
    throw new Error('a batch was not acknowledged');
}

for (let first = 0; first < CROWD.length; first += GROUP) {
  writeTo(CROWD.slice(first, first + GROUP), LARGE);
  world.idle();
}
writeTo(CROWD, SMALL);
if (!(world.journaledFirst > 0.8 * CROWD.length)) throw new Error('the journal appended too few batches');
world.crash('power');
const folders = ['journal', 'pack-directories', ...CROWD.map((partition) => `partitions/${partition}`)];
const paths = folders.flatMap((folder) => world.names(folder).map((name) => `${folder}/${name}`));
writeArchive('crowded-journal', paths, (path) => world.disk.peek(path));
