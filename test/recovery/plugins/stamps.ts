/** Replaces each record of the topic `stamps` with all values that the plugin's state has collected. */
import { definePlugin } from 'callboard/plugin';

export default definePlugin({
  name: 'stamps',
  intercept: {
    topics: 'stamps',
    onFailure: 'closed',
    async handle(record, context) {
      const seen = await context.state.update<string[]>('seen', (old = []) => [
        ...new Set([...old, `${record.text()}`]),
      ]);
      return { value: seen.join() };
    },
  },
});
