/** Sees every record of the benchmark's topics, and changes those of one. */
import { definePlugin } from 'callboard/plugin';

export default definePlugin({
  name: 'pass-through',
  intercept: {
    topics: ['pass-through', 'rewrite'],
    handle: ({ topic }) => (topic === 'rewrite' ? { headers: { seen: '1' } } : undefined),
  },
});
