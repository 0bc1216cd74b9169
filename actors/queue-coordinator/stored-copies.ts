/** Measures the copies of apps' messages that a coordinator keeps outside their topics, for the limits on stored bytes. */
import { RECORD_OVERHEAD_BYTES } from '../../src/core/delivery/index/entry.ts';
import { Page } from '../../src/core/delivery/index/page.ts';
import type { Queue } from '../../src/core/delivery/queue.ts';
import { appNameOf, appOfTopic } from '../../src/model/budgets/app.ts';
import type { TopicSizes } from '../../src/model/budgets/app-storage.ts';
import type { TopicId } from '../../src/model/ids.ts';
import { RELOCATION_LOG } from '../../src/model/queues/queue.ts';
import type { Queues } from './roles.ts';

const RELOCATED = { log: RELOCATION_LOG, before: Number.POSITIVE_INFINITY };
/** A scan stays valid for a millisecond for this many queues and entries, so that scans take about 1 % of the time. */
const VISITS_PER_MS = 20;

export class StoredCopies {
  readonly #engine: Queues;
  #relocated: TopicSizes = [];
  #validUntil = 0;

  constructor(engine: Queues) {
    this.#engine = engine;
  }

  measure(): TopicSizes {
    const { client, extensions } = this.#engine;
    if (client.context.monotonic() >= this.#validUntil) this.#scan();
    return [...this.#relocated, ...[...extensions.values()].flatMap((extension) => extension.storedCopies?.() ?? [])];
  }

  /** Queues share relocated records, so each offset counts once. The lowest offset of a spilled page stands for all of its records. */
  #scan(): void {
    const { client, state } = this.#engine;
    const sizes = new Map<TopicId, number>();
    const counted = new Map<number, number>();
    let visits = state.queues.size;
    for (const queue of state.queues.values()) {
      const { window, settings } = queue;
      const usage = { lowest: 0, bytes: 0 };
      if (window.backlog.indexed && !settings.jobs && !queue.kept) window.measure(RELOCATED, usage);
      const topic = usage.bytes > 0 ? this.#topicOf(queue) : undefined;
      if (topic === undefined) continue;
      const add = (offset: number, bytes: number): void => {
        const added = Math.max(0, bytes - (counted.get(offset) ?? 0));
        if (added > 0) counted.set(offset, bytes);
        sizes.set(topic, (sizes.get(topic) ?? 0) + added);
        visits++;
      };
      const held = [...window.slots].map(({ entry }) => entry);
      for (const entries of [held, ...[...window.indexes].map((index) => index.from(0, RELOCATED))])
        for (const entry of entries) {
          if (entry instanceof Page) {
            for (const { log, lowest, bytes } of entry.extents) if (log === RELOCATION_LOG) add(lowest, bytes);
          } else if (entry.log === RELOCATION_LOG) add(entry.logOffset, entry.size + RECORD_OVERHEAD_BYTES);
        }
    }
    this.#relocated = [...sizes];
    this.#validUntil = client.context.monotonic() + visits / VISITS_PER_MS;
  }

  /** An entry does not name the topic that its record came from, so it counts for an app's topic that the queue reads. */
  #topicOf(queue: Queue): TopicId | undefined {
    const { client, state, extensions } = this.#engine;
    const named = extensions.get(queue.extension ?? '')?.topicOf?.(queue);
    const topics = (named === undefined ? state.bindingsOf(queue) : [named])
      .flatMap((topic) => client.topics.get(topic) ?? [])
      .filter(({ name }) => appOfTopic(client.metadata.documents, name) !== undefined);
    return (topics.find(({ name }) => appNameOf(name) === appNameOf(queue.ref.name)) ?? topics[0])?.id;
  }
}
