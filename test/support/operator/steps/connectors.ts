/** Steps on connectors and their targets: replays, a message that blocks a partition, and a database that changes. */
import { setTimeout as sleep } from 'node:timers/promises';
import { until } from '../../until.ts';
import { KEYS } from '../application.ts';
import { type Consumer, consumerNamed, isConnector } from '../consumers.ts';
import { settle } from '../observe.ts';
import type { Operator } from '../operator.ts';
import type { Action } from './action.ts';

const isDatabase = ({ name }: Consumer): boolean => name === 'db';

/**
 * A target that is down accepts the connection and closes it, so any message can be set aside. A redrive then skips
 * that message if its key has a later version.
 */
async function excuseSetAside(operator: Operator, consumer: Consumer): Promise<void> {
  const { deadLetters } = operator.app.client.admin();
  const letters = await until(() => deadLetters.list(consumer.deadLetters as string, { limit: 1_000 }), {
    retryErrors: true,
  });
  const ids = letters.map(({ message }) => message.json<{ id?: number } | null>()?.id);
  operator.mayDrop(consumer, ({ message }) => !message.isSpecial && ids.includes(message.id));
}

export const CONNECTOR_ACTIONS: readonly Action[] = [
  {
    name: 'replay a connector',
    covers: ['connector replay', 'POST /connectors/{}/replay'],
    weight: 2,
    fits: isConnector,
    async run(operator, { consumer, source: topic }) {
      const isDone = await operator.run({
        cli: `connector replay ${consumer.name} --from beginning --topic ${topic} --timeout 2min`,
        api: ['POST', `/connectors/${consumer.name}/replay`, { from: 'begin', topic }],
        hasPreview: true,
      });
      if (isDone) operator.replays(consumer, topic);
    },
  },
  {
    name: 'set a blocking message aside',
    covers: ['connector set-aside', 'POST /connectors/{}/set-aside'],
    weight: 2,
    fits: ({ name }) => name === 'hook',
    async run(operator, { consumer, source }) {
      const { app } = operator;
      operator.note('the web service answers 500 to the messages that it cannot handle');
      app.refusalStatus = 500;
      for (let count = 0; count < 5; count++) await app.send(source);
      await sleep(700);
      await operator.run({
        cli: `connector set-aside ${consumer.name} --timeout 2min`,
        api: ['POST', `/connectors/${consumer.name}/set-aside`, {}],
      });
      app.refusalStatus = 422;
      if (app.conditionOf(consumer).holds.has('unreachable')) await excuseSetAside(operator, consumer);
    },
  },
  {
    name: 'the database goes back in time',
    covers: [],
    weight: 3,
    fits: isDatabase,
    async run(operator, { consumer, source, pick }) {
      const { app } = operator;
      const sendToAll = () => Promise.all(KEYS.map((key) => app.send(source, key)));
      operator.note('the database is backed up');
      const restore = await app.backUpDatabase();
      if (pick(true, false)) {
        const partitions = (app.topics.get(source) ?? 0) + 1;
        const cli = `topic alter ${source} --partitions ${partitions}`;
        // kafkajs looks for new partitions only every five minutes.
        if (await operator.plainly.run({ cli })) await app.stopClient(consumerNamed('shop.billing'));
      }
      await sendToAll();
      await settle(app, 2_000, [consumer]);
      operator.note('the database is restored');
      await restore();
      operator.mayDrop(consumer, ({ message }) => !message.isStored);
      await sendToAll();
    },
  },
  {
    name: "migrate the database's table",
    covers: [],
    weight: 2,
    fits: isDatabase,
    async run(operator, { source, pick }) {
      const { app } = operator;
      const change = pick(
        'ALTER id TYPE bigint',
        'ALTER id TYPE int',
        'ADD IF NOT EXISTS note text',
        'DROP IF EXISTS note',
      );
      operator.note(`ALTER TABLE ${app.table} ${change}`);
      await Promise.all([app.send(source), app.alterTable(change)]);
      await app.send(source);
    },
  },
];
