/**
 * Decides whether the retained store's snapshots are packed. Earlier releases cannot read those, so a large store first
 * writes a metadata document, at which every node raises the format of its data folder.
 */
import { allNodesUpgraded, PACKING_DOCUMENT, packsRetained } from '../../../src/model/mqtt/level.ts';
import { type CatalogRequest, type CatalogResponse, catalogAddress } from '../../catalog/contract.ts';
import type { Environment } from './environment.ts';

/** A smaller store is snapshotted in the form that earlier releases read. */
const PACKED_FROM = 100_000;
const WRITE_MS_MAX = 5_000;

export class Packing {
  readonly #environment: Environment;
  #askedUntil = Number.NEGATIVE_INFINITY;

  constructor(environment: Environment) {
    this.#environment = environment;
  }

  isOn(size: number): boolean {
    return size >= PACKED_FROM && packsRetained(this.#environment.metadata);
  }

  /** Call when the store has grown. A write that fails is repeated at a later call. */
  prepare(size: number): void {
    const { host, metadata } = this.#environment;
    if (size < PACKED_FROM || packsRetained(metadata) || host.context.monotonic() < this.#askedUntil) return;
    this.#askedUntil = host.context.monotonic() + WRITE_MS_MAX;
    if (!allNodesUpgraded(metadata)) return;
    const { namespace, key } = PACKING_DOCUMENT;
    host.tracker.ask<CatalogRequest, CatalogResponse & { type: 'documentsWritten' }>(
      catalogAddress(host.context.node),
      (request) => ({ type: 'writeDocuments', request, namespace, writes: [{ key, json: 'true' }] }),
      () => {},
      this.#askedUntil,
    );
  }
}
