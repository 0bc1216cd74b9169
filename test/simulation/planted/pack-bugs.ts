/** Bugs in the writing, recovery and merging of packs. */
import type { PlantedBug } from './bugs.ts';

export const packBugs: readonly PlantedBug[] = [
  {
    name: 'pack not fsynced',
    file: 'actors/journal/packs/writer.ts',
    old: '      (next) => disk.sync(this.#file as DiskFile, next),\n',
    planted: '',
    why: 'the journal drops batches whose pack does not survive a power cut',
    test: 'test/simulation/actors/packs/recovery.test.ts',
  },
  {
    name: 'pack deleted before its merge',
    file: 'actors/partition/write/packing.ts',
    old: 'if (flushing.reached(upTo) && claim.wanted === 0) {',
    planted: 'if (claim.wanted === 0) {',
    why: 'the only copy of the packed batches is deleted',
  },
  {
    name: 'pack merged over the last block of the segment',
    file: 'actors/partition/read/packed-records.ts',
    old: 'if (chunk.entriesOnly || chunk.prefix.length === 0) continue;',
    planted: 'if (chunk.entriesOnly || chunk.prefix.length >= 0) continue;',
    why: 'a merge overwrites the batches that share a block with its first one',
  },
  {
    name: 'pack replayed without producer state',
    file: 'actors/partition/recovery/recovery.ts',
    old: '    else if (body !== null) this.producers.feed(entry, body);\n',
    planted: '',
    why: 'a retry of a packed batch is stored a second time after a restart',
    test: 'test/simulation/actors/packs/recovery.test.ts',
  },
];
