/** A durable counter for each key, like restate-counter.mjs. */
import { defineActors } from 'callboard/plugin';

export default defineActors({
  name: 'counter',
  partitions: 4,
  initial: () => ({ count: 0 }),
  receive: (_message, self) => self.reply(++self.state.count),
});
