/** Replies with a count. The key `slow` takes a second for each message. */
import { setTimeout } from 'node:timers/promises';
import { defineActors } from 'callboard/plugin';

export default defineActors({
  name: 'replies',
  initial: () => ({ count: 0 }),
  async receive(_message, self) {
    if (self.key === 'slow') await setTimeout(1_000);
    self.reply(++self.state.count);
  },
});
