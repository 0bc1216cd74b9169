/** New code or options on this node, from their loading until all nodes take them or none does. See changes.ts. */

import { setTimeout } from 'node:timers/promises';
import type { PluginChange } from '../../../actors/plugins/contract.ts';
import { deferred } from '../../../runtime/platform/promises.ts';
import type { NodeId } from '../../model/ids.ts';
import type { Broker } from '../broker.ts';
import type { Candidate, PluginSupervisor } from './supervisor.ts';

const CHECK_MS = 1_000;
/** Longer than the coordinator waits for all of its steps. */
const CHECKS_MAX = 100;

export class Trial {
  readonly id: number;
  readonly plugin: PluginSupervisor;
  readonly #candidate: Candidate;
  readonly #isNew: boolean;
  readonly #verdict = deferred<boolean>();
  #isStarted = false;
  #isCommitted: boolean | undefined;

  /** @param isNew the plugin is not in the plugin list yet. */
  constructor(change: PluginChange, plugin: PluginSupervisor, candidate: Candidate, isNew: boolean, broker: Broker) {
    this.id = change.id;
    this.plugin = plugin;
    this.#candidate = candidate;
    this.#isNew = isNew;
    void this.#abortWithout(change.coordinator, broker);
  }

  /** @throws if the plugin's `start` fails. */
  async start(): Promise<void> {
    if (this.#isCommitted !== undefined) throw new Error('the change was given up');
    this.#isStarted = true;
    await this.plugin.tryOut(this.#candidate, this.#verdict.promise, this.#isNew);
  }

  /** The first call counts. Returns whether the new code runs. */
  decide(commits: boolean): boolean {
    this.#isCommitted ??= commits && this.#isStarted;
    this.#verdict.resolve(this.#isCommitted);
    if (!this.#isStarted) this.#candidate.instance.kill('it was only checked');
    return this.#isCommitted;
  }

  /** If the coordinator has stored the change after all, the plugin list applies it. */
  async #abortWithout(coordinator: NodeId, broker: Broker): Promise<void> {
    for (let checks = 0; checks < CHECKS_MAX; checks++) {
      await setTimeout(CHECK_MS, undefined, { ref: false });
      if (this.#isCommitted !== undefined) return;
      const live = await broker.gateway<NodeId[]>({ type: 'liveNodes' }).catch(() => [coordinator]);
      if (!live.includes(coordinator)) break;
    }
    this.decide(false);
  }
}
