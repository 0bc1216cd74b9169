/** The actor kinds that a standalone node imports on first use, which keeps them out of start-up time and idle memory. */
import type { LazyKinds, NodeInit } from '../../actors/node.ts';
import { lazyKind } from '../../runtime/lazy-kind.ts';
import type { LiveSettings } from '../settings/live.ts';

/** Mirrors read their encryption keys from the settings. */
export type ShardInit = NodeInit & { readonly settings: LiveSettings };

export const LAZY_KINDS: LazyKinds<ShardInit> = {
  batcher: lazyKind(async () => (await import('../../actors/batcher/batcher.ts')).makeBatcher),
  coordinator: lazyKind(async () => (await import('../../actors/coordinator/coordinator.ts')).makeCoordinator),
  distributor: lazyKind(async () => (await import('../../actors/mqtt/distributor.ts')).makeDistributor),
  mirrors: lazyKind(async () => (await import('./mirror-actors.ts')).makeMirrors),
  mirrorFetcher: lazyKind(async () => (await import('./mirror-actors.ts')).makeMirrorFetcher),
  monitor: lazyKind(async () => (await import('../../actors/monitor.ts')).makeMonitor),
  mqttRelay: lazyKind(async () => (await import('../../actors/mqtt/relay.ts')).makeRelay),
  queueCoordinator: lazyKind(async () => {
    const [{ queueCoordinatorWith }, { EXTENSIONS }] = await Promise.all([
      import('../../actors/queue-coordinator/queue-coordinator.ts'),
      import('../../actors/extensions.ts'),
    ]);
    return queueCoordinatorWith(EXTENSIONS);
  }),
  scheduler: lazyKind(async () => (await import('../../actors/scheduler/scheduler.ts')).makeScheduler),
  undoKeeper: lazyKind(async () => (await import('../../actors/undo-keeper/undo-keeper.ts')).makeUndoKeeper),
};

const PRELOAD_AFTER_MS = 2_000;

// Most nodes serve consumer groups, which must work even if file descriptors have run out by their first request.
setTimeout(() => LAZY_KINDS.coordinator.load?.(), PRELOAD_AFTER_MS).unref();
