/** Counts the payments of each key in a store, and reports each count to the ledger. */
import { definePlugin } from 'callboard/plugin';

export default definePlugin({
  name: 'totals',
  consume: {
    topics: 'payments',
    store: true,
    async handle(messages, { store, publish }) {
      for (const message of messages) {
        const [key, id] = [String(message.key), message.json<{ id?: number } | null>()?.id];
        if (id === undefined) continue;
        const count = store.update<number>(key, (count = 0) => count + 1);
        await publish({ topic: 'effects', value: JSON.stringify({ consumer: 'totals', id, key, count }) });
      }
    },
  },
});
