/** Sets an alarm for the date in each message, and publishes that date when it rings. */
import { defineActors } from 'callboard/plugin';

export default defineActors({
  name: 'alarms',
  from: { topics: 'events' },
  initial: () => ({ dueAt: 0 }),
  receive(message, self) {
    self.state.dueAt = Number(message.text());
    self.setAlarm(new Date(self.state.dueAt));
  },
  alarm(self) {
    self.publish({ topic: 'counts', key: self.key, value: String(self.state.dueAt) });
    self.delete();
  },
});
