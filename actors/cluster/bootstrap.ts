/** Builds the first metadata snapshot of a new cluster, from nothing or from a standalone node's catalog. */
import type { Address, Context, Message } from '../../runtime/actor.ts';
import { Catalog } from '../../src/core/catalog/catalog.ts';
import { Draft } from '../../src/core/catalog/cluster/draft.ts';
import { STATE_LOGS } from '../../src/core/catalog/cluster/placement.ts';
import { type CatalogRecord, decodeCatalogRecord } from '../../src/core/catalog/record.ts';
import { CATALOG_PARTITION, type Epoch, id, type Offset, type PartitionId } from '../../src/model/ids.ts';
import { type StorageClass, storageClassOf } from '../../src/model/metadata/cluster.ts';
import { setOrphansAside } from '../catalog/orphaned-directories.ts';
import type { Continuation } from '../messaging/continuation.ts';
import { partitionAddress } from '../partition/contract.ts';
import { StateLog, type StateLogMessage } from '../state/log.ts';
import type { StateCodec } from '../state/record.ts';
import { type ClusterInit, LISTEN_MS } from './contract.ts';

export type BootstrapInit = ClusterInit & { readonly codec: StateCodec; readonly memoryEpoch: Epoch };

/** Deletes the catalog that the node had before its cluster existed, with the secrets in it. The reply can be ignored. */
export function eraseStandaloneLog(context: Context): void {
  const offset = id<Offset>(Number.MAX_SAFE_INTEGER);
  context.send(partitionAddress(context.node, CATALOG_PARTITION), { type: 'trim', request: 0, offset, rolls: true });
}

export const isStandaloneLog = ({ node, name }: Address): boolean =>
  name === partitionAddress(node, CATALOG_PARTITION).name;

export class Bootstrap {
  readonly #context: Context<StateLogMessage | Continuation>;
  readonly #init: BootstrapInit;
  readonly #standaloneLog: StateLog<CatalogRecord> | undefined;
  #catalog = new Catalog();
  #isLoaded = false;
  #isTaken = false;
  #listenedMs = 0;

  constructor(context: Context<StateLogMessage | Continuation>, init: BootstrapInit) {
    this.#context = context;
    this.#init = init;
    if (!init.cluster.migrated) return;
    const machine = {
      owner: 'catalog' as const,
      reset: () => {
        this.#catalog = new Catalog();
      },
      apply: (record: CatalogRecord) => this.#catalog.apply(record),
      decode: decodeCatalogRecord,
      snapshot: () => this.#catalog.snapshot(),
      loaded: () => this.#standaloneLoaded(),
    };
    this.#standaloneLog = new StateLog(context, CATALOG_PARTITION, machine, init.codec);
    this.#standaloneLog.start();
  }

  /** Returns true if the message belonged to the replay of the standalone catalog. */
  receive(message: Message, from: Address): boolean {
    return this.#standaloneLog?.receive(message, from) ?? false;
  }

  /** Counts timer intervals, not time, because a thread that was stalled has not heard its peers. */
  tick(intervalMs: number): void {
    this.#listenedMs += intervalMs;
  }

  /**
   * Returns the snapshot once, when this node may create the cluster. An empty first node waits until all the other
   * seeds say that they belong to no cluster, so that a lost disk cannot create a second one. It also listens for
   * members that joined later and are not among its seeds.
   */
  takeSnapshot(): CatalogRecord[] | null {
    const { seeds, registration, migrated } = this.#init.cluster;
    if (this.#isTaken || seeds[0] !== registration.name) return null;
    const peers = this.#context.peers?.status() ?? [];
    const othersAreEmpty =
      this.#listenedMs > LISTEN_MS &&
      peers.every(({ cluster }) => cluster === '') &&
      seeds.slice(1).every((seed) => peers.some(({ name, connected }) => connected && name === seed));
    if (!(migrated ? this.#isLoaded : othersAreEmpty)) return null;
    this.#isTaken = true;
    const draft = new Draft(this.#catalog.shared.cluster);
    // Epochs continue above those that clients have seen for memory topics.
    draft.info = { ...draft.info, id: registration.directory, nextEpoch: this.#init.memoryEpoch + 1 };
    const keepHere = (partitions: readonly PartitionId[], storage: StorageClass): void => {
      const group = draft.groupFor([registration.id], storage).id;
      for (const partition of partitions) draft.assign({ partition, group, minEpoch: 0 as Epoch });
    };
    if (migrated) keepHere(STATE_LOGS, 'fsync');
    for (const { partitions, settings } of this.#catalog.storedTopics()) keepHere(partitions, storageClassOf(settings));
    return [...this.#catalog.snapshot(), ...draft.finish()];
  }

  #standaloneLoaded(): void {
    if (this.#standaloneLog?.loaded !== true) return;
    setOrphansAside(this.#context, this.#catalog.nextPartition, (orphans) => {
      this.#catalog.skipOrphans(orphans);
      this.#isLoaded = true;
    });
  }
}
