/** Resumes intercepted publishes in arrival order per topic, so that a slow plugin delays no other topic. */
import { appendTo } from '../../src/base/collections.ts';
import type { TopicId } from '../../src/model/ids.ts';

interface Entry {
  resume: (() => void) | null;
}

export class TopicOrder {
  readonly #queues = new Map<TopicId, Entry[]>();

  get idle(): boolean {
    return this.#queues.size === 0;
  }

  /** Queues a publish. Call the result when it is ready; `resume` runs once all earlier ones of its topic have. */
  enter(topic: TopicId): (resume: () => void) => void {
    const entry: Entry = { resume: null };
    appendTo(this.#queues, topic, entry);
    return (resume) => {
      entry.resume = resume;
      const queue = this.#queues.get(topic) as Entry[];
      if (queue[0] !== entry) return;
      for (; queue[0]?.resume; queue.shift()) queue[0].resume();
      if (queue.length === 0) this.#queues.delete(topic);
    };
  }
}
