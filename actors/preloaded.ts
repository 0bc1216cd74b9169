/** Imports the lazy actor kinds up front: a simulation cannot wait for an import, and a failover should not. */
import type { Kind, Tree } from '../runtime/actor.ts';
import { makeBatcher } from './batcher/batcher.ts';
import { makeCoordinator } from './coordinator/coordinator.ts';
import { EXTENSIONS } from './extensions.ts';
import { makeMonitor } from './monitor.ts';
import { makeDistributor } from './mqtt/distributor.ts';
import { makeRelay } from './mqtt/relay.ts';
import type { NodeInit } from './node.ts';
import { queueCoordinatorWith } from './queue-coordinator/queue-coordinator.ts';
import { makeScheduler } from './scheduler/scheduler.ts';
import { makeUndoKeeper } from './undo-keeper/undo-keeper.ts';

const FACTORIES: Readonly<Record<string, Kind<NodeInit>['make']>> = {
  batcher: makeBatcher,
  coordinator: makeCoordinator,
  distributor: makeDistributor,
  monitor: makeMonitor,
  'mqtt-relay': makeRelay,
  'queue-coordinator': queueCoordinatorWith(EXTENSIONS),
  scheduler: makeScheduler,
  'undo-keeper': makeUndoKeeper,
};

/** Most clusters have no mirror, and one that has starts these actors on every node before any failover. */
const STAY_LAZY = ['mirrors', 'mirror-fetcher'];

export function preloaded(tree: Tree<NodeInit>): Tree<NodeInit> {
  return Object.fromEntries(
    Object.entries(tree).map(([name, { load, ...kind }]) => {
      if (load !== undefined && STAY_LAZY.includes(name)) return [name, { ...kind, load }];
      const make = load === undefined ? kind.make : FACTORIES[name];
      if (make === undefined) throw new Error(`the lazy actor kind ${name} has no factory to preload`);
      return [name, { ...kind, make }];
    }),
  );
}
