/** Counts the records of `clicks` exactly once, across crashes and nodes, and publishes the total to `clicks.total`. */
import { definePlugin } from 'callboard/plugin';

type Inbox = { type: 'report' };

interface Tally {
  total: number;
  /** The last counted offset of each partition. It is stored with the total, so a redelivery is not counted again. */
  offsets: Record<number, number>;
}

let reported = 0;

export default definePlugin<Inbox>({
  name: 'counter',
  start: (context) => context.every(1_000, { type: 'report' }),
  consume: {
    topics: 'clicks',
    handle: (messages, context) =>
      context.state.update<Tally>('tally', (tally = { total: 0, offsets: {} }) => {
        for (const { partition, offset } of messages) {
          if (offset <= (tally.offsets[partition] ?? -1)) continue;
          tally.offsets[partition] = offset;
          tally.total++;
        }
        return tally;
      }),
  },
  async receive(_report, context) {
    const total = (await context.state.get<Tally>('tally'))?.total ?? 0;
    context.gauge('clicks', total);
    const isReporter = context.self.node === Math.min(...(await context.nodes()));
    if (!isReporter || total === reported) return;
    await context.publish({ topic: 'clicks.total', key: 'total', value: String(total) });
    reported = total;
  },
});
