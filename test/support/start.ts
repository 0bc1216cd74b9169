/** The functions that start nodes and clusters, with slots and with defaults that do not depend on the machine. */
import * as node from '../../src/node.ts';
import type { Settings } from '../../src/settings/settings.ts';
import * as testing from '../../src/testing/cluster.ts';
import { shardsOr } from './shards.ts';
import { withSlots } from './slots.ts';
import { checkStageHas } from './stage.ts';

export type { NodeOptions, RunningNode } from '../../src/node.ts';
export type { ClusterOptions, TestCluster } from '../../src/testing/cluster.ts';

/**
 * A busy machine does not stall a node for this long. Its peers still notice a killed node at once, by its closed
 * ports. With so long a timeout, the default's frequent heartbeats would only cost CPU time.
 */
const PATIENT = { 'cluster.failureTimeoutMs': 20_000, 'cluster.heartbeatMs': 250 } as const;
/** For tests in which a silent or broken node must be noticed. */
export const NOTICES_FAILURES = { 'cluster.failureTimeoutMs': 3_000 } as const;

/** A memory limit is chosen for a number of shards, so TEST_SHARDS does not apply to a test that sets one. */
const defaultShards = ({ memory }: node.NodeOptions): number => (memory === undefined ? shardsOr(1) : 1);

/** A node with one shard runs in the test's own thread, and takes no slot. */
export function startNode(options: node.NodeOptions = {}): Promise<node.RunningNode> {
  checkStageHas('a real node');
  const { shards = defaultShards(options) } = options;
  const start = () => node.startNode({ ...options, shards });
  return shards === 1 ? start() : withSlots(1, start);
}

export function runNode(settings: Settings, options?: node.RunOptions): Promise<node.RunningNode> {
  checkStageHas('a real node');
  const start = () => node.runNode(settings, options);
  return options?.here ? start() : withSlots(1, start);
}

/** @param start the function of another release, for tests of upgrades. */
export function startCluster(
  { settings = {}, ...options }: testing.ClusterOptions = {},
  start = testing.startCluster,
): Promise<testing.TestCluster> {
  if ('shards' in options)
    throw new TypeError('a cluster takes its shards in settings, as in { settings: { shards: 3 } }');
  const settingsOf = (id: number): Partial<Settings> => {
    const given = typeof settings === 'function' ? settings(id) : settings;
    return { shards: defaultShards(given), ...(!('cluster.failureTimeoutMs' in given) && PATIENT), ...given };
  };
  return withSlots(options.nodes ?? 3, () => start({ ...options, settings: settingsOf }));
}
