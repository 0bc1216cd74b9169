/**
 * Makes earlier releases refuse the data folders before an actor stores what they would misread.
 *
 * Two AMQP features cannot wait until their feature markers are committed, because the routing of messages would have
 * to stop meanwhile. For the markers `3/hash-exchanges` and `3/held-messages`, the queue coordinator therefore calls
 * `features.enable` when it writes or replays the feature's first record, and continues without waiting for the result.
 * A client's declaration that needs one of these features is still refused until all nodes have the feature's level.
 */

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
