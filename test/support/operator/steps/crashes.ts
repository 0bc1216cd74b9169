/** The step in which one message crashes its consumer at each delivery. The messages around it are allowed no loss. */
import { isOwed } from '../ledger.ts';
import { hasNoBacklog, whileProgressing } from '../observe.ts';
import type { Action } from './action.ts';
import { redrive } from './queues.ts';

/** More than any of the queues' limits on deliveries. An AMQP queue has no limit, so its consumer is repaired then. */
const CRASHES_MAX = 6;
const BACKLOG = 16;
const PATIENCE_MS = { crashes: 15_000, redrive: 2_000 };

export const CRASH: Action = {
  name: 'a consumer crashes on one message',
  covers: [],
  weight: 4,
  fits: ({ kind, isOrdered }) => ['queue', 'jobs', 'share', 'amqp'].includes(kind) && !isOrdered,
  async run(operator, { consumer, source, pick }) {
    const { app } = operator;
    const condition = app.conditionOf(consumer);
    if (!app.isWorking(consumer)) return;
    await app.pauseLoad();
    await app.stopClient(consumer);
    const backlog = await Promise.all(Array.from({ length: BACKLOG }, (_, index) => app.send(source, `k${index % 4}`)));
    const poison = backlog[pick(0, 1, 2, 5)];
    if (poison === undefined) return;
    operator.note(`${consumer.name} crashes whenever it gets message ${poison.id}, and is restarted`);
    condition.poison = { id: poison.id, crashesLeft: CRASHES_MAX };
    await whileProgressing(app, PATIENCE_MS.crashes, () => app.reconnect().then(() => hasNoBacklog(app, consumer)));
    condition.poison = undefined;
    await app.stopClient(consumer);
    await app.reconnect();

    // A share group with Kafka's defaults discards a record that has used up its attempts. The others keep it.
    if (consumer.kind === 'share') operator.mayDrop(consumer, ({ message }) => message === poison);
    const isDone = () => !app.ledger.entries(consumer, isOwed).some(({ message }) => backlog.includes(message));
    // A message can become a dead letter just after a redrive.
    for (let round = 0; round < 3 && consumer.deadLetters && !isDone(); round++) {
      await redrive(operator.plainly, consumer);
      await whileProgressing(app, PATIENCE_MS.redrive, isDone);
    }
  },
};
