/** Makes earlier releases refuse the data folders before an actor stores what they would misread. */

import { type FeatureWith, FORMATS_DOCUMENTS, markerOf, supports } from '../../src/model/features.ts';
import { requireFormat } from '../messaging/require-format.ts';
import type { BrokerClient } from './broker-client.ts';
import { ensureDocument } from './in-use.ts';

const RETRY_MS = 500;

const FORMAT_WAIT_MS = 10_000;

export class StoredFeatures {
  readonly #client: BrokerClient;
  readonly #states = new Map<FeatureWith<'marker'>, 'enabled' | Set<() => void>>();

  constructor(client: BrokerClient) {
    this.#client = client;
  }

  /**
   * Returns true if the feature's data may be stored. Otherwise it waits until all nodes support the feature, commits its
   * marker, at which every node raises its format, and calls `then` once this node's format is durable. A function that
   * is passed repeatedly is called once.
   */
  enable(feature: FeatureWith<'marker'>, then?: () => void): boolean {
    const state = this.#states.get(feature);
    if (state === 'enabled') return true;
    const waiting = state ?? new Set();
    this.#states.set(feature, then ? waiting.add(then) : waiting);
    if (state === undefined) this.#mark(feature, waiting);
    return false;
  }

  /** Calls back once none of these is being enabled; at once if none is. */
  whenIdle(features: readonly FeatureWith<'marker'>[], then: () => void): void {
    const pending = features.find((feature) => this.#states.get(feature) instanceof Set);
    if (pending === undefined) then();
    else this.enable(pending, () => this.whenIdle(features, then));
  }

  #mark(feature: FeatureWith<'marker'>, waiting: Set<() => void>): void {
    const client = this.#client;
    const { loaded, registered, cluster } = client.metadata;
    const retry = (): unknown => client.after(RETRY_MS, () => this.#mark(feature, waiting));
    const awaitFormat = (): void =>
      requireFormat(client.context, feature, FORMAT_WAIT_MS, (isRaised) => {
        if (!isRaised) retry();
        else {
          this.#states.set(feature, 'enabled');
          for (const then of waiting) then();
        }
      });
    if (loaded && registered && supports(cluster, feature))
      ensureDocument(client, FORMATS_DOCUMENTS, markerOf(feature), awaitFormat, retry);
    else retry();
  }
}
