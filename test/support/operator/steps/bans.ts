/** Steps that ban one of the application's users. A ban may delay messages, and is allowed no loss. */
import { setTimeout as sleep } from 'node:timers/promises';
import { ALL_TOPICS, CONSUMERS, consumerNamed } from '../consumers.ts';
import type { Operator } from '../operator.ts';
import type { Role } from '../site.ts';
import type { Action } from './action.ts';

/** Long enough for the ban to begin before the messages are due, also on a busy machine. */
const DELAY_MS = 3_000;
/** The broker has this long to act on the messages of the ban. */
const BAN_MS = 1_000;

async function whileBanned(operator: Operator, name: Role, meanwhile: () => Promise<unknown>): Promise<void> {
  const isBanned = await operator.run({
    cli: `ban add ${name} --type user`,
    api: ['POST', '/bans', { type: 'user', name }],
  });
  if (!isBanned) return;
  await meanwhile();
  await sleep(BAN_MS);
  const ban = { type: 'user', name } as const;
  await operator.run({
    cli: `ban remove ${name} --type user`,
    api: ['DELETE', `/bans?type=user&name=${name}`],
    client: [`unban(${JSON.stringify(ban)})`, (_admin, options, client) => client.access().unban(ban, options)],
    bare: [`alterBan ${name} until 0`, () => [{ call: 'alterBan', ban: { ...ban, until: 0 } }]],
  });
}

export const BAN_ACTIONS: readonly Action[] = [
  {
    name: "ban the consumers' user for a moment",
    covers: ['ban add', 'ban remove', 'POST /bans', 'DELETE /bans'],
    weight: 2,
    needsCluster: true,
    async run(operator) {
      const { app } = operator;
      // kafkajs takes many seconds to close once its login has failed.
      await app.stopClient(consumerNamed('billing'));
      await whileBanned(operator, 'consumer', async () => {
        await Promise.all(ALL_TOPICS.flatMap((topic) => [1, 2, 3].map(() => app.send(topic))));
        // A client gives up when its login is refused.
        await Promise.all(CONSUMERS.map((consumer) => app.stopClient(consumer)));
      });
    },
  },
  {
    name: "ban the producer's user for a moment",
    covers: [],
    weight: 2,
    needsCluster: true,
    async run(operator) {
      const { app } = operator;
      await app.pauseLoad();
      operator.note(`the producer sends messages with a delay of ${DELAY_MS} ms`);
      await Promise.all(['reminders', 'orders', 'mails'].map((topic) => app.send(topic, 'k0', { delayMs: DELAY_MS })));
      await whileBanned(operator, 'producer', () => sleep(DELAY_MS));
      await app.restartProducer();
    },
  },
];
