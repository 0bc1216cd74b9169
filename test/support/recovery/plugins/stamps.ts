/** Replaces each record of the topic `stamps` with all values that the plugin's state has collected, and routes `parcels`. */
import { definePlugin } from 'callboard/plugin';

export default definePlugin({
  name: 'stamps',
  intercept: {
    topics: ['stamps', 'parcels'],
    routesTo: 'routed',
    onFailure: 'closed',
    async handle(record, context) {
      if (record.topic === 'parcels') return { route: 'routed' };
      const seen = await context.state.update<string[]>('seen', (old = []) => [
        ...new Set([...old, `${record.text()}`]),
      ]);
      return { value: seen.join() };
    },
  },
});
