/** Counts the messages of each key in a store, and publishes the count when a message asks for it. */
import { definePlugin } from 'callboard/plugin';

export default definePlugin({
  name: 'count',
  consume: {
    topics: 'events',
    store: true,
    async handle(messages, context) {
      for (const { key, value } of messages) {
        const count = context.store.update<number>(String(key), (before = 0) => before + 1);
        if (value?.length === 0) await context.publish({ topic: 'counts', key, value: String(count) });
      }
    },
  },
});
