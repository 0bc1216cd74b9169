/** Keyed actors that count their messages, set the alarms that a message asks for, and report each alarm to `meters.rang`. */
import { existsSync } from 'node:fs';
import { defineActors } from 'callboard/plugin';

export interface Reading {
  readonly alarm?: { readonly inMs: number; readonly name?: string; readonly every?: number };
  /** The handler fails until this file exists. */
  readonly gate?: string;
  /** The handler reports this number and the new count to `meters.seen`. */
  readonly sequence?: number;
}

export default defineActors({
  name: 'meters',
  retry: { deliveriesMax: 100, backoff: '200ms..6s' },
  initial: () => 0,
  receive(message, self) {
    const { alarm, gate, sequence } = message.json<Reading>() ?? {};
    if (gate !== undefined && !existsSync(gate)) throw new Error('the gate is closed');
    if (alarm !== undefined) {
      const { inMs, ...options } = alarm;
      self.setAlarm(inMs, options);
    }
    self.reply(++self.state);
    if (sequence !== undefined)
      self.publish({ topic: 'meters.seen', partition: 0, value: `${self.key} ${sequence} ${self.state}` });
  },
  alarm(self, name) {
    self.publish({ topic: 'meters.rang', partition: 0, value: `${self.key} ${name || 'unnamed'} ${self.state}` });
  },
});
