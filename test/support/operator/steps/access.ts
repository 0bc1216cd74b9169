/** Steps on users, rules and bans. A user who is locked out may get its messages late, and is allowed no loss. */
import { setTimeout as sleep } from 'node:timers/promises';
import { PASSWORD } from '../../secure-node.ts';
import { ALL_TOPICS, APP, CONSUMERS, consumerNamed, isComponent, isQueue } from '../consumers.ts';
import type { Forms, Operator } from '../operator.ts';
import type { Role } from '../site.ts';
import type { Action, Draw } from './action.ts';

/** Long enough for the lockout to begin before the messages are due, also on a busy machine. */
const DELAY_MS = 3_000;
/** The broker has this long to act on the messages of the lockout. */
const LOCKOUT_MS = 1_000;

export interface Lockout {
  /** Returns whether it may have taken effect. */
  begin(): Promise<boolean>;
  end(): Promise<unknown>;
}

/** For the command that ends a lockout, without which the rest of the seed would show nothing. */
export async function reopen(operator: Operator, forms: Forms): Promise<void> {
  const administrator = operator.hastily;
  if (!(await administrator.run({ ...forms, login: undefined })))
    throw new Error(`cannot end the lockout: ${administrator.response.text}`);
}

export const userAddition = (name: string): Forms => ({
  cli: `user add ${name} --password-stdin`,
  input: PASSWORD,
  api: ['POST', '/users', { name, password: PASSWORD }],
});

/** Messages arrive while the consumers' user is locked out. */
export async function lockOutConsumers({ app }: Operator, lockout: Lockout): Promise<void> {
  // kafkajs takes many seconds to close once its login has failed.
  await app.stopClient(consumerNamed('shop.billing'));
  if (!(await lockout.begin())) return;
  await Promise.all(ALL_TOPICS.flatMap((topic) => [1, 2, 3].map(() => app.send(topic))));
  await sleep(LOCKOUT_MS);
  await lockout.end();
  // A client gives up when it is refused.
  await Promise.all(CONSUMERS.map((consumer) => app.stopClient(consumer)));
}

/** The producer's delayed messages become due while it is locked out. */
async function lockOutProducer(operator: Operator, lockout: Lockout): Promise<void> {
  const { app } = operator;
  await app.pauseLoad();
  operator.note(`the producer sends messages with a delay of ${DELAY_MS} ms`);
  const topics = ['shop.reminders', 'shop.orders', 'shop.mails'];
  await Promise.all(topics.map((topic) => app.send(topic, 'k0', { delayMs: DELAY_MS })));
  const isLockedOut = await lockout.begin();
  await sleep(DELAY_MS + LOCKOUT_MS);
  if (isLockedOut) await lockout.end();
  await app.restartProducer();
}

/** Locks out the producer, or the user of the step's consumer. */
const lockOut =
  (lockoutOf: (operator: Operator, user: Role, draw: Draw) => Lockout): Action['run'] =>
  (operator, draw) =>
    draw.pick(true, false, false)
      ? lockOutProducer(operator, lockoutOf(operator, 'producer', draw))
      : lockOutConsumers(operator, lockoutOf(operator, operator.app.site.roleOf(draw.consumer), draw));

function ban(operator: Operator, name: Role): Lockout {
  const subject = { type: 'user', name } as const;
  return {
    begin: () => operator.run({ cli: `ban add ${name} --type user`, api: ['POST', '/bans', subject] }),
    end: () =>
      reopen(operator, {
        cli: `ban remove ${name} --type user`,
        api: ['DELETE', `/bans?type=user&name=${name}`],
        client: [
          `unban(${JSON.stringify(subject)})`,
          (_admin, options, client) => client.access().unban(subject, options),
        ],
        bare: [`alterBan ${name} until 0`, () => [{ call: 'alterBan', ban: { ...subject, until: 0 } }]],
      }),
  };
}

function denial(operator: Operator, user: Role, { consumer, topic, pick }: Draw): Lockout {
  const ownType = consumer.kind === 'amqp' ? 'queue' : consumer.kind === 'mqtt' ? 'mqttClient' : 'group';
  const ofConsumer = [
    { action: 'read', type: 'topic', name: topic },
    { action: 'all', type: 'topic', name: '*' },
    { action: 'read', type: ownType, name: consumer.name },
  ];
  const { action, type, name } =
    user === 'producer' ? { action: 'write', type: 'topic', name: '*' } : pick(...ofConsumer);
  const [rule, words] = [{ effect: 'deny', user, action, type, name }, `${user} ${action} ${name} --type ${type}`];
  return {
    begin: () => operator.run({ cli: `acl deny ${words}`, api: ['POST', '/acls', rule] }),
    end: () =>
      reopen(operator, { cli: `acl remove ${words} --deny`, api: ['DELETE', `/acls?${new URLSearchParams(rule)}`] }),
  };
}

function newPassword(operator: Operator, user: Role): Lockout {
  const change = (password: string): Forms => ({
    cli: `user alter ${user} --password-stdin`,
    input: password,
    api: ['PATCH', `/users/${user}`, { password }],
  });
  return { begin: () => operator.run(change(`not-${PASSWORD}`)), end: () => reopen(operator, change(PASSWORD)) };
}

function deletion(operator: Operator, user: Role): Lockout {
  return {
    begin: () => operator.run({ cli: `user delete ${user}`, api: ['DELETE', `/users/${user}`], hasPreview: true }),
    async end() {
      await reopen(operator, userAddition(user));
      if (user === APP) return reopen(operator, { cli: `app create ${APP} --adopt` });
      await reopen(operator, {
        cli: `acl allow ${user} all *`,
        api: ['POST', '/acls', { user, action: 'all', type: 'topic', name: '*' }],
      });
      operator.note(`${user} gets its other rules back`);
      await operator.app.allowEverything(user);
    },
  };
}

async function logInAndOut(operator: Operator): Promise<void> {
  const { app } = operator;
  if (!(await operator.run({ api: ['POST', '/login', app.site.login] }))) return;
  const headers = { authorization: `Bearer ${(operator.response.json as { token: string }).token}` };
  const statusOf = async (method: string, path: string) =>
    (await fetch(`${app.site.adminUrl}/api/v1${path}`, { method, headers })).status;
  operator.note('the token of that login is used, ended with DELETE /login, and used again');
  const statuses = [
    await statusOf('GET', '/users'),
    await statusOf('DELETE', '/login'),
    await statusOf('GET', '/users'),
  ];
  if (statuses[0] !== 200 || statuses[2] !== 401) app.report('wrong state', 'a login', `its requests got ${statuses}`);
}

const needs = 'accounts';

export const ACCESS_ACTIONS: readonly Action[] = [
  {
    name: 'ban a user for a moment',
    covers: ['ban add', 'ban remove', 'POST /bans', 'DELETE /bans'],
    weight: 2,
    needs,
    run: lockOut(ban),
  },
  {
    name: 'deny a user a right for a moment',
    covers: ['acl deny', 'acl remove', 'POST /acls', 'DELETE /acls'],
    weight: 2,
    needs,
    fits: (consumer) => !isComponent(consumer),
    run: lockOut(denial),
  },
  {
    name: "change a user's password for a moment",
    covers: ['user alter', 'PATCH /users/{}'],
    needs,
    run: lockOut(newPassword),
  },
  {
    name: 'delete a user and add it again',
    covers: ['user delete', 'user add', 'acl allow', 'DELETE /users/{}', 'POST /users'],
    weight: 2,
    needs,
    run: lockOut(deletion),
  },
  {
    name: 'give a queue to another user',
    covers: ['acl assign'],
    needs,
    fits: isQueue,
    run: (operator, { consumer, pick }) =>
      operator.run({ cli: `acl assign ${pick('producer', 'consumer')} ${consumer.name} --type group` }),
  },
  { name: 'log in and out', covers: ['POST /login', 'DELETE /login'], weight: 0.5, needs, run: logInAndOut },
];
