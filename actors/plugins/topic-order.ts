/** Resumes intercepted publishes in arrival order per topic, so that a slow plugin delays no other topic. */
import type { TopicId } from '../../src/model/ids.ts';

interface Entry {
  readonly topics: readonly TopicId[];
  resume: (() => void) | null;
}

export class TopicOrder {
  readonly #queues = new Map<TopicId, Entry[]>();

  get idle(): boolean {
    return this.#queues.size === 0;
  }

  has(topic: TopicId): boolean {
    return this.#queues.has(topic);
  }

  /** Queues a publish. Call the result when it is ready; `resume` runs once all earlier ones of its topics have. */
  enter(topics: readonly TopicId[]): (resume: () => void) => void {
    const entry: Entry = { topics: [...new Set(topics)], resume: null };
    for (const topic of entry.topics) {
      const queue = this.#queues.get(topic);
      if (queue === undefined) this.#queues.set(topic, [entry]);
      else queue.push(entry);
    }
    return (resume) => {
      entry.resume = resume;
      this.#advance(entry);
    };
  }

  #advance(first: Entry): void {
    const candidates = [first];
    for (const entry of candidates) {
      if (entry.resume === null || entry.topics.some((topic) => this.#queues.get(topic)?.[0] !== entry)) continue;
      entry.resume();
      for (const topic of entry.topics) {
        const queue = this.#queues.get(topic) as Entry[];
        queue.shift();
        if (queue[0] === undefined) this.#queues.delete(topic);
        else candidates.push(queue[0]);
      }
    }
  }
}
