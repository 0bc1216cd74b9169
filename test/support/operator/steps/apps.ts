/** Steps on apps: the one that owns a part of the application in some seeds, and a guest that comes and goes. */
import { setTimeout as sleep } from 'node:timers/promises';
import { PASSWORD } from '../../secure-node.ts';
import { until } from '../../until.ts';
import { readArchive } from '../archive.ts';
import { queueDeletion, topicDeletion, topicEmptying } from '../commands.ts';
import { APP, isAppsName } from '../consumers.ts';
import { settle } from '../observe.ts';
import { type Forms, nameOf, type Operator } from '../operator.ts';
import { lockOutConsumers, reopen, userAddition } from './access.ts';
import type { Action, Draw } from './action.ts';
import { leaveBacklog } from './undo.ts';

const GUEST = 'pilot';
const GUEST_TOPIC = `${GUEST}.notes`;
const login = { user: GUEST, password: PASSWORD };
/** Stored bytes are measured periodically. */
const MEASUREMENT_MS = 2_500;
const SETTLE_MS = 4_000;

/** An app that adopts a user keeps its password. */
async function createApp(operator: Operator, name: string): Promise<void> {
  await reopen(operator, userAddition(name));
  await reopen(operator, { cli: `app create ${name} --adopt`, api: ['POST', '/apps', { name, adopt: true }] });
}

const appDeletion = (name: string, withData: boolean): Forms => ({
  cli: `app delete ${name} --yes${withData ? ' --with-data' : ''}`,
  api: ['DELETE', `/apps/${name}?data=${withData}`],
  hasPreview: true,
});

/** A guest reads one of the application's topics, and cannot take its messages away. The next guest inherits nothing. */
async function hostGuest(operator: Operator, { source: topic, pick }: Draw): Promise<void> {
  const { app } = operator;
  const grant = { access: 'consume', topic };
  const readNotes = () => readArchive(app.site, GUEST_TOPIC, login);
  await createApp(operator, GUEST);
  await operator.run({ cli: `app grant ${GUEST} consume ${topic}`, api: ['POST', `/apps/${GUEST}/grants`, grant] });
  await operator.run({ cli: `queue create ${GUEST}.work --topic ${topic}`, login });
  // Its pruning must leave the topics of the application alone.
  const document = { topics: [{ name: GUEST_TOPIC, partitions: 1, settings: { archive: true } }] };
  await operator.run({
    cli: `apply - --app ${GUEST} --prune`,
    input: JSON.stringify(document),
    api: ['POST', `/apps/${GUEST}/configuration`, { document, prune: true }],
    login,
  });
  if (await operator.run({ cli: `pub ${GUEST_TOPIC} secret`, login }))
    await until("the guest's archive", readNotes, { accept: ({ length }) => length > 0 });
  await app.send(topic);
  for (const forms of [topicDeletion(topic), topicEmptying(topic), queueDeletion('shop.shipping')])
    if (await operator.run({ ...forms, login })) app.report('changed anyway', nameOf(forms), 'a guest was not refused');
  if (pick(true, false))
    await operator.run({
      cli: `app revoke ${GUEST} consume ${topic}`,
      api: ['DELETE', `/apps/${GUEST}/grants?${new URLSearchParams(grant)}`],
    });
  await reopen(operator, appDeletion(GUEST, true));

  await createApp(operator, GUEST);
  if ((await readNotes()).length > 0)
    app.report('wrong state', `the app ${GUEST}`, 'it reads the archive of an app that was deleted with its data');
  await reopen(operator, appDeletion(GUEST, true));
}

/** A full app gets no new messages, and can still work off those that it has. */
async function fillApp(operator: Operator, { consumer, source }: Draw): Promise<void> {
  const { app } = operator;
  const limit = (storedBytesMax: number | null): Forms => ({
    cli: `app alter ${APP} --stored-bytes-max ${storedBytesMax ?? 'none'}`,
    api: ['PATCH', `/apps/${APP}`, { storedBytesMax }],
  });
  await leaveBacklog(operator, consumer, source);
  if (!(await operator.run(limit(1)))) return;
  await sleep(MEASUREMENT_MS);
  await app.reconnect();
  await settle(app, SETTLE_MS, [consumer]);
  await reopen(operator, limit(null));
  if (app.topics.has(source)) await until('room for the app', () => app.send(source, 'k0'));
}

export const APP_ACTIONS: readonly Action[] = [
  {
    name: 'a guest app comes and goes',
    covers: [
      'app grant',
      'app revoke',
      'POST /apps/{}/grants',
      'DELETE /apps/{}/grants',
      'POST /apps/{}/configuration',
    ],
    weight: 2,
    needs: 'accounts',
    run: (operator, draw) => hostGuest(operator.hastily, draw),
  },
  {
    name: 'delete the app without its data, and create it again',
    covers: ['app delete', 'app create', 'DELETE /apps/{}', 'POST /apps'],
    weight: 2,
    needs: 'app',
    run: (operator) =>
      lockOutConsumers(operator, {
        begin: () => operator.run(appDeletion(APP, false)),
        end: () => createApp(operator, APP),
      }),
  },
  {
    name: 'the app is full for a moment',
    covers: ['app alter', 'PATCH /apps/{}'],
    weight: 2,
    needs: 'app',
    fits: ({ sources }) => sources.every(isAppsName),
    run: fillApp,
  },
];
