/** Reports each device that has sent no reading for five minutes. */
import { defineActors } from 'callboard/plugin';

export default defineActors({
  name: 'devices',
  from: { topics: 'readings' },
  initial: () => ({ isOnline: false, readings: 0 }),
  receive(_message, self) {
    self.state.isOnline = true;
    self.state.readings++;
    self.setAlarm('5min');
  },
  alarm(self) {
    self.state.isOnline = false;
    self.publish({ topic: 'alerts', key: self.key, value: 'silent' });
  },
});
