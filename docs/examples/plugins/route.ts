/** Routes each record of `orders` to `orders.eu` or `orders.us`, and rejects those without a known region. */
import { definePlugin } from 'callboard/plugin';

export default definePlugin({
  name: 'route',
  intercept: {
    topics: 'orders',
    routesTo: 'orders.*',
    handle(record) {
      try {
        const region = record.json<{ region?: unknown }>()?.region;
        return region === 'eu' || region === 'us'
          ? { route: `orders.${region}` }
          : { reject: 'region must be eu or us' };
      } catch {
        return { reject: 'the order is not JSON' };
      }
    },
  },
});
