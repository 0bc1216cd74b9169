/** Keyed actors that count their messages, set the alarms that a message asks for, and report each alarm to `meters.rang`. */
import { defineActors } from 'callboard/plugin';

export interface Reading {
  readonly alarm?: { readonly inMs: number; readonly name?: string; readonly every?: number };
}

export default defineActors({
  name: 'meters',
  initial: () => 0,
  receive(message, self) {
    const { alarm } = message.json<Reading>() ?? {};
    if (alarm !== undefined) {
      const { inMs, ...options } = alarm;
      self.setAlarm(inMs, options);
    }
    self.reply(++self.state);
  },
  alarm(self, name) {
    self.publish({ topic: 'meters.rang', partition: 0, value: `${self.key} ${name || 'unnamed'} ${self.state}` });
  },
});
