/** Counts the payments of each key in an actor, and reports each count to the ledger. Any message gets the count as its reply. */
import { defineActors } from 'callboard/plugin';

export default defineActors({
  name: 'accounts',
  partitions: 2,
  acceptForcedPromotion: 'standby',
  from: { topics: 'payments' },
  initial: () => ({ count: 0 }),
  receive(message, self) {
    if (message.text() === 'fail') throw new Error('this message always fails');
    const id = message.json<{ id?: number } | null>()?.id;
    if (id !== undefined) {
      const effect = { consumer: 'accounts', id, key: self.key, count: ++self.state.count };
      self.publish({ topic: 'effects', value: JSON.stringify(effect) });
    }
    self.reply(self.state.count);
  },
});
