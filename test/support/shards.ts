/** Selects the shard count of real nodes. No test takes the node's default, which depends on the machine's cores. */
const given = process.env.TEST_SHARDS;
if (given && !(/^[1-9]\d?$/.test(given) && Number(given) <= 64))
  throw new RangeError(`TEST_SHARDS is "${given}"; expected 1 to 64`);

/** Returns TEST_SHARDS, or `usual` if that is not set. A test that depends on its count gives a plain number instead. */
export const shardsOr = (usual: number): number => (given ? Number(given) : usual);
