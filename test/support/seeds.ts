/** The seeds of property tests. They are fixed, unless TEST_SEED_OFFSET shifts them, as test/slow/fresh-seeds.test.ts does. */
const OFFSET = Number(process.env.TEST_SEED_OFFSET ?? 0);

export const seedOf = (fixed: number): number => fixed + OFFSET;

/** The seeds from 1 to `count`. */
export const seedsUpTo = (count: number): number[] => Array.from({ length: count }, (_, index) => seedOf(index + 1));
