/** Keeps an exact count and mean for each device, whose id is the key of its readings, and publishes them. */
import { definePlugin } from 'callboard/plugin';

interface Options {
  topic: string;
}

interface Stats {
  count: number;
  mean: number;
}

export default definePlugin<never, Options>({
  name: 'device-stats',
  options: { type: 'object', properties: { topic: { type: 'string', default: 'readings' } } },
  configure: ({ topic }) => ({
    consume: {
      topics: topic,
      store: true,
      retry: { deliveriesMax: 3 },
      async handle(messages, context) {
        for (const message of messages) {
          // This throws for a value that is not JSON, which becomes a dead letter after three attempts.
          const temp = message.json<{ temp?: unknown }>()?.temp;
          if (message.key === null || typeof temp !== 'number') {
            context.reject(message, 'a reading needs a key and a temp');
            continue;
          }
          const device = message.key.toString();
          const stats = context.store.update<Stats>(device, ({ count, mean } = { count: 0, mean: 0 }) => ({
            count: count + 1,
            mean: mean + (temp - mean) / (count + 1),
          }));
          await context.publish({ topic: `${topic}.stats`, key: device, value: JSON.stringify(stats) });
        }
      },
    },
  }),
});
