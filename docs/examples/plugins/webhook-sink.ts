/** Posts the records of `events` to WEBHOOK_URL as JSON arrays, at least once. */
import { definePlugin } from 'callboard/plugin';

const url = process.env.WEBHOOK_URL;
if (!url) throw new Error('set WEBHOOK_URL to the address that receives the records');

export default definePlugin({
  name: 'webhook-sink',
  deadlineMs: 30_000,
  consume: {
    topics: 'events',
    batchMax: 100,
    async handle(messages, context) {
      // The receiver can recognize a repeated record by its partition and offset.
      const records = messages.map((one) => ({ partition: one.partition, offset: one.offset, value: one.text() }));
      const headers = { 'content-type': 'application/json' };
      const response = await fetch(url, { method: 'POST', headers, body: JSON.stringify(records), redirect: 'error' });
      await response.body?.cancel();
      // The plugin restarts with backoff and gets the same records again.
      if (!response.ok) throw new Error(`the webhook responded with status ${response.status}`);
      context.count('delivered', messages.length);
    },
  },
});
