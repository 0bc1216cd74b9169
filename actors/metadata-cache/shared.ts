/** Keeps the shard's {@link ShardMetadata} up to date and notifies the actors that watch it. */
import type { Address, Context } from '../../runtime/actor.ts';
import type { NodeId } from '../../src/model/ids.ts';
import { STOPPING_MS_MAX } from '../../src/model/limits.ts';
import type { Impairment, Outage } from '../../src/model/metadata/health.ts';
import type { ShardMetadata, SharedRecord } from '../../src/model/metadata/shared-metadata.ts';
import type { CatalogPush } from '../catalog/contract.ts';
import type { MetadataRequest, MetadataResponse, OutOfService } from './contract.ts';

type ReadDocuments = Extract<MetadataRequest, { readonly type: 'readDocuments' }>;

/** A node that has crashed may be back within this time, and a reset of its new links would delay its repairs. */
const RETURN_MS = 2_000;

export class SharedMetadataUpdater {
  readonly #context: Context;
  readonly #metadata: ShardMetadata;
  readonly #seeds: readonly string[];
  readonly #watchers = new Map<string, Address>();
  readonly #longPolls = new Map<ReadDocuments, () => void>();
  #partialSnapshot: SharedRecord[] = [];
  readonly #live = new Set<NodeId>();

  constructor(context: Context<never>, metadata: ShardMetadata, seeds: readonly string[]) {
    this.#context = context as Context;
    this.#metadata = metadata;
    this.#seeds = seeds;
    const { peers } = context;
    if (peers) metadata.wasJustLost = (node) => peers.wasJustLost(node);
  }

  apply(push: CatalogPush): void {
    if (push.type === 'shared') this.#metadata.apply(push.record);
    else if (push.type !== 'copy') return;
    else {
      if (push.first) this.#partialSnapshot = [];
      if (push.shared !== undefined) this.#partialSnapshot.push(push.shared);
      if (!push.last) return;
      this.#metadata.restore(this.#partialSnapshot.splice(0));
      this.#metadata.loaded = true;
    }
    const { cluster, documents, registered } = this.#metadata;
    const isJoining = !cluster.info.formed || !registered;
    // Until this node has registered, its metadata may be from before the other nodes were upgraded.
    const outdated = registered ? cluster.outdatedMembers : [];
    this.#context.peers?.connect(cluster.info.id, isJoining ? this.#seeds : [], cluster.members, outdated);
    for (const watcher of this.#watchers.values()) this.#notify(watcher);
    for (const [{ namespace, knownVersion }, respond] of this.#longPolls)
      if (documents.version(namespace) !== knownVersion) respond();
    this.#abandonFencedNodes();
  }

  /** A fenced node may never apply the record that deposes it, so its actors would keep their callers waiting. */
  #abandonFencedNodes(): void {
    for (const { id, incarnation, alive, stopping, impaired } of this.#metadata.cluster.nodes.values()) {
      if (alive) this.#live.add(id);
      else if (this.#live.delete(id) && id !== this.#context.node) {
        const abandon = (): void => {
          const hasRestarted = this.#metadata.cluster.nodes.get(id)?.incarnation !== incarnation;
          if (!this.#live.has(id) && !(stopping && hasRestarted)) this.#context.peers?.abandon(id);
        };
        this.#context.after(impaired ? 0 : stopping ? STOPPING_MS_MAX : RETURN_MS, abandon);
      }
    }
  }

  setOutage(outage: Outage | null, impairment: Impairment | undefined): void {
    this.#metadata.impairment = impairment;
    if (outage === this.#metadata.outage) return;
    this.#metadata.outage = outage;
    if (outage === null) return;
    // Connections do not watch the metadata, because there may be very many of them.
    const { node } = this.#context;
    for (const { name } of this.#context.listActors())
      if (/^(push-)?connection\//.test(name))
        this.#context.reply({ node, name, incarnation: 0 }, { type: 'outOfService', outage } satisfies OutOfService);
  }

  watch(watcher: Address): void {
    this.#watchers.set(watcher.name, watcher);
    this.#context.watch(watcher);
    this.#notify(watcher);
  }

  forget({ name, incarnation }: Address): void {
    if (this.#watchers.get(name)?.incarnation === incarnation) this.#watchers.delete(name);
  }

  readDocuments(message: ReadDocuments, from: Address): void {
    const { request, namespace, knownVersion, changesOnly, waitMs = 0 } = message;
    const respond = (): void => {
      if (!this.#longPolls.delete(message)) return;
      const version = this.#metadata.documents.version(namespace);
      const changes = changesOnly && this.#metadata.documents.changesSince(namespace, knownVersion ?? 0);
      const documents = version === knownVersion ? [] : (changes?.written ?? this.#metadata.documents.list(namespace));
      this.#context.reply(from, {
        type: 'documents',
        request,
        version,
        documents,
        ...(changes && { deleted: changes.deleted }),
      } satisfies MetadataResponse);
    };
    this.#longPolls.set(message, respond);
    if (waitMs > 0 && this.#metadata.documents.version(namespace) === knownVersion)
      this.#context.after(waitMs, respond);
    else respond();
  }

  #notify(watcher: Address): void {
    this.#context.reply(watcher, { type: 'metadataChanged', shardToken: this.#metadata.shardToken });
  }
}
