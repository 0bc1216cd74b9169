import { defineActors } from 'callboard/plugin';

export default defineActors({
  name: 'accounts',
  partitions: 1,
  from: { topics: 'payments' },
  initial: () => ({ balance: 0 }),
  receive(message, self) {
    self.state.balance += Number(message.text());
  },
});
