/** An order expires unless it is paid within 15 minutes. It is forgotten a day after its end. */
import { defineActors, type KeyedActor } from 'callboard/plugin';

type Command = { type: 'place'; total: number } | { type: 'pay' };
type Order = { status: 'unknown' | 'open' | 'paid' | 'expired'; total: number };

function close(self: KeyedActor<Order>, status: 'paid' | 'expired'): void {
  self.state.status = status;
  self.publish({ topic: 'order-events', key: self.key, value: JSON.stringify(self.state) });
  self.setAlarm('1d');
}

export default defineActors<Order>({
  name: 'orders',
  initial: () => ({ status: 'unknown', total: 0 }),
  receive(message, self) {
    const command = message.json<Command>();
    if (command?.type === 'place' && self.state.status === 'unknown') {
      self.state = { status: 'open', total: command.total };
      self.setAlarm('15min');
    }
    if (command?.type === 'pay' && self.state.status === 'open') close(self, 'paid');
    self.reply(self.state);
    if (self.state.status === 'unknown') self.delete();
  },
  alarm(self) {
    if (self.state.status === 'open') close(self, 'expired');
    else self.delete();
  },
});
