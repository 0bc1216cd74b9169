/** The contents of the fixture `crowded-journal`: each partition has a large record, and then a small one in the journal. */
import { MIB } from '../../../src/model/limits.ts';
import { FIRST } from '../actors/packs/world.ts';

export const CROWD = Array.from({ length: 1_600 }, (_, index) => FIRST + index);
export const CROWDED_OPTIONS = { arenaBytes: 20 * MIB, init: { journalFileBytes: MIB } };
export const LARGE = 'x'.repeat(5_200);
export const SMALL = 'y'.repeat(100);
