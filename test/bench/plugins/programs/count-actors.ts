/** Counts like count-store.ts, and also moves the key's alarm with each message. */
import { defineActors } from 'callboard/plugin';

export default defineActors({
  name: 'count',
  from: { topics: 'events' },
  initial: () => ({ count: 0 }),
  receive({ value }, self) {
    self.state.count++;
    self.setAlarm(3_600_000);
    if (value?.length === 0) self.publish({ topic: 'counts', key: self.key, value: String(self.state.count) });
  },
  alarm: (self) => self.delete(),
});
