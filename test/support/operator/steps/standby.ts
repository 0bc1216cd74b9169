/** Steps with two sites. Each ends with the application on one site, and the other site as its standby. */
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { Kafka, logLevel } from 'kafkajs';
import { ignore } from '../../stock-clients/client.ts';
import { until } from '../../until.ts';
import { readArchive } from '../archive.ts';
import { connectTo, startClient } from '../clients.ts';
import { ALL_TOPICS, CONSUMERS, consumerNamed, isComponent, isConnector } from '../consumers.ts';
import type { Forms, Operator } from '../operator.ts';
import type { Site } from '../site.ts';
import {
  accountForLoss,
  createMirror,
  deleteMirror,
  followForms,
  insist,
  MIRROR,
  mirrorForms,
  pauseComponents,
  promoteByForce,
  type RecoveryPoint,
  reachRecoveryPoint,
  standbyOf,
  statusAt,
  takeOver,
  verifyMirror,
} from '../standby.ts';
import type { Action, Draw } from './action.ts';

/** The other steps of a seed with a standby. Those that delete topics or definitions would have to be made at both sites. */
export const BESIDE_STANDBY: readonly string[] = [
  ...['a client stops or starts', 'a target fails or returns', 'a node restarts', 'move partitions', 'add a partition'],
  ...['pause or resume a component', 'reload a plugin', 'reset a group', 'pause or resume a queue', 'purge a queue'],
  ...['reset a queue', 'redrive dead letters', 'cancel or reschedule a delayed message', 'purge an AMQP queue'],
];

/** Topics that the consumers read or write, in which an open transaction holds back the copy. */
const LAGGING = [
  'effects',
  'shop.orders',
  'payments',
  'shop.reminders',
  'events',
  'shop.shipping.dlq',
  'plugin.connector-hook.dlq',
];
/** Longer than two rounds of a mirror. */
const ROUNDS_MS = 5_000;
const STRAYS = 100;

/** With what a lost site comes back. A backup makes it another cluster, whereas a snapshot takes it back in time. */
type Return = 'intact' | 'empty' | 'from a backup' | 'from a snapshot';

const backupsOf = (site: Site): string => join(site.folder, 'backups');

/** kafkajs cannot be stopped without its broker, and would rejoin its group when the site is back. */
const stopKafkaClient = ({ app }: Operator) => app.stopClient(consumerNamed('shop.billing'));

async function lose(operator: Operator, site: Site): Promise<void> {
  operator.note(`site ${site.name} is lost`);
  if (site === operator.app.site) await stopKafkaClient(operator);
  await site.kill();
  if (site === operator.app.site) await operator.app.leave();
}

/** Its connectors stay away from their targets, which belong to the other site now. */
async function bringBack(operator: Operator, site: Site, how: Return): Promise<void> {
  operator.note(`site ${site.name} comes back ${how}, without connectors`);
  site.writeConnectors({});
  site.isRestored = how.startsWith('from');
  await site.startAgain(how === 'intact' ? how : how === 'from a snapshot' ? 'snapshot' : 'empty');
  if (how === 'from a backup') await insist(operator, { cli: ['backup', 'restore', '--from', backupsOf(site)], site });
}

async function save(operator: Operator, how: Return): Promise<void> {
  const { site } = operator.app;
  if (how === 'from a backup') await insist(operator, { cli: ['backup', 'create', '--to', backupsOf(site)] });
  if (how !== 'from a snapshot') return;
  operator.note(`the disks of site ${site.name} are copied`);
  await site.takeSnapshot();
}

async function restart(operator: Operator, site: Site): Promise<void> {
  await lose(operator, site);
  operator.note(`site ${site.name} starts again`);
  await site.startAgain();
}

/** Starts a command, and runs `interrupt` a moment later, whatever becomes of the command. */
async function interrupted(operator: Operator, { cli, site }: Forms, afterMs: number, interrupt: () => Promise<void>) {
  operator.note(`[${site?.name}] callboard ${(cli as string[]).join(' ')} runs for ${afterMs} ms`);
  site?.cli([...(cli as string[]), '--timeout', '1s']).catch(ignore);
  await sleep(afterMs);
  await interrupt();
}

/** Writes that the application never makes, and that must not reach its consumers or change the other site's copy. */
async function writeStrays(operator: Operator, site: Site): Promise<void> {
  operator.note(`another program writes to site ${site.name}`);
  // They stay if the application has to return to this site.
  operator.app.ledger.strangers += STRAYS + 1;
  await using client = await connectTo(site);
  for (const topic of ['shop.orders', 'payments', 'shop.reminders']) {
    if (!(await client.admin().listTopics()).some(({ name }) => name === topic))
      await client.admin().createTopic(topic);
    await client
      .producer()
      .sendBatch(Array.from({ length: STRAYS }, (_, index) => ({ topic, key: `stray-${index % 4}`, value: '{}' })));
  }
  await client.schedule({ topic: 'shop.reminders', value: '{}' }, { delayMs: '1d' });
}

const straysInArchive = async (site: Site, topic: string): Promise<number> =>
  (await readArchive(site, topic)).filter(({ key }) => key?.startsWith('stray-')).length;

async function openTransaction(operator: Operator, topic: string): Promise<void> {
  const { brokers, login } = operator.app.site;
  if (!operator.app.topics.has(topic)) return;
  operator.note(`another program leaves a transaction open in ${topic}`);
  const sasl = login && ({ mechanism: 'scram-sha-256', username: login.user, password: login.password } as const);
  const kafka = new Kafka({ brokers, logLevel: logLevel.NOTHING, connectionTimeout: 30_000, ...(sasl && { sasl }) });
  const producer = kafka.producer({ transactionalId: 'other', idempotent: true, transactionTimeout: 15_000 });
  await producer.connect();
  const messages = [0, 1].slice(0, operator.app.topics.get(topic)).map((partition) => ({ partition, value: '{}' }));
  await (await producer.transaction()).send({ topic, messages });
  await producer.disconnect();
}

/** Lets the application run beyond the recovery point, while the copy falls behind in some way. */
async function runAhead(operator: Operator, { pick }: Draw): Promise<void> {
  const { app } = operator;
  const [lag, topic, loadMs] = [
    pick('transaction', 'transaction', 'frozen', 'none'),
    pick(...LAGGING),
    pick(1_500, ROUNDS_MS),
  ];
  if (lag === 'transaction') await openTransaction(operator, topic);
  app.startLoad(ALL_TOPICS);
  await Promise.all(ALL_TOPICS.flatMap((one) => Array.from({ length: 6 }, () => app.send(one))));
  await sleep(loadMs);
  await stopKafkaClient(operator);
  if (lag === 'frozen') {
    operator.note('the standby is frozen for a moment');
    standbyOf(app).signal('SIGSTOP');
    await Promise.all(ALL_TOPICS.map((one) => app.send(one)));
  }
  await app.site.kill();
  if (lag === 'frozen') standbyOf(app).signal('SIGCONT');
  await lose(operator, app.site);
}

/** Makes the other site the standby. It may be interrupted by the loss of either site. */
async function reverse(operator: Operator, { pick }: Draw, point: RecoveryPoint): Promise<void> {
  const { app } = operator;
  const [active, old] = [app.site, standbyOf(app)];
  const [victim, afterMs] = [pick(null, null, active, old), pick(100, 400, 1_000)];
  const forms = followForms(app, 'reverse');
  const discarding = { cli: [...(forms.cli as string[]), '--discard'], site: old };
  await deleteMirror(operator, old);
  app.startLoad(ALL_TOPICS);
  if (victim === active) await stopKafkaClient(operator);
  if (victim !== null) await interrupted(operator, discarding, afterMs, () => lose(operator, victim));
  if (victim === old) await old.startAgain();
  const listed = await until(() => old.api('GET', '/mirrors'), { accept: ({ status }) => status === 'done' });
  const hasBegun = listed.text.includes(MIRROR);
  if (victim === active && hasBegun) {
    // The application returns to the site that it came from, whose copy must be at least as good as it was.
    await promoteByForce(operator, point);
    await bringBack(operator, active, 'empty');
    return createMirror(operator);
  }
  if (victim === active) {
    await active.startAgain();
    await app.enter(active);
    for (const consumer of CONSUMERS) if (consumer.group === undefined) operator.mayRepeat(consumer);
  }
  // The interrupted command may yet arrive. Delayed messages that only the old site has are already entered as lost.
  if (!hasBegun && !(await operator.run(forms)) && !/exists/.test(operator.response.text))
    await insist(operator, discarding);
  await until('the reversal', () => statusAt(old), {
    accept: ({ topics }) => topics.length > 0 && topics.every(({ state }) => state !== 'reversing'),
    retryErrors: true,
    timeoutMs: 120_000,
  });
  await app.installComponents(old);
}

/** After a forced promotion: the lost site becomes the standby. */
async function recover(operator: Operator, draw: Draw, point: RecoveryPoint, how: Return) {
  const old = standbyOf(operator.app);
  if (how === 'empty' && !old.isDown) await old.kill();
  if (old.isDown) await bringBack(operator, old, how);
  await (how === 'empty' ? createMirror(operator) : reverse(operator, draw, point));
  await operator.app.reconnect();
  await verifyMirror(operator);
}

async function losePrimary(operator: Operator, draw: Draw): Promise<void> {
  const { app } = operator;
  const [primary, standby] = [app.site, standbyOf(app)];
  const how = draw.pick('intact', 'intact', 'empty', 'from a backup', 'from a snapshot');
  const [returnsFirst, interruptsAfterMs] = [
    draw.pick(true, true, false) && how !== 'intact',
    draw.pick(0, 0, 300, 3_200),
  ];
  let point = await reachRecoveryPoint(app);
  const saved = point;
  if (how === 'from a backup' || how === 'from a snapshot') {
    await save(operator, how);
    await Promise.all(ALL_TOPICS.flatMap((topic) => [app.send(topic), app.send(topic), app.send(topic)]));
    point = await reachRecoveryPoint(app);
  }
  await runAhead(operator, draw);
  if (returnsFirst) {
    await bringBack(operator, primary, how);
    await writeStrays(operator, primary);
    await sleep(ROUNDS_MS);
  }
  const promotion = mirrorForms(standby, 'promote', ['--force']);
  if (interruptsAfterMs > 0)
    await interrupted(operator, promotion, interruptsAfterMs, () => restart(operator, standby));
  await promoteByForce(operator, point);
  await recover(operator, draw, saved, how);
}

/** The operator keeps the restored primary, and gives up what only the standby has. */
async function restorePrimary(operator: Operator, draw: Draw): Promise<void> {
  const { app } = operator;
  const [primary, standby] = [app.site, standbyOf(app)];
  const point = await reachRecoveryPoint(app);
  const how = draw.pick('from a backup', 'from a snapshot');
  await save(operator, how);
  await runAhead(operator, draw);
  await bringBack(operator, primary, how);
  await accountForLoss(operator, primary, point);
  await takeOver(operator, primary);
  await until('the standby to notice', () => statusAt(standby), {
    accept: ({ problems }) => problems.some(({ cause }) => cause === 'diverged'),
    retryErrors: true,
  });
  const rewinding = mirrorForms(standby, 'resume', ['--rewind'], { rewind: true });
  if (draw.pick(true, false))
    await interrupted(operator, rewinding, draw.pick(100, 500), () => restart(operator, standby));
  await operator.run(rewinding);
  await verifyMirror(operator);
}

async function rehearse(operator: Operator, draw: Draw): Promise<void> {
  const { app } = operator;
  const standby = standbyOf(app);
  const victim = draw.pick(null, null, 'standby', 'primary');
  const point = await reachRecoveryPoint(app);
  const strays = new Map<string, number>();
  for (const topic of standby.layout.archived) strays.set(topic, await straysInArchive(standby, topic));
  await pauseComponents(operator, standby, CONSUMERS.filter(isConnector));
  app.startLoad(ALL_TOPICS);
  await insist(operator, mirrorForms(standby, 'promote', ['--trial'], { trial: true }));
  operator.note('the clients of the rehearsal take every message at the standby, and do nothing with it');
  const starts = CONSUMERS.filter((one) => !isComponent(one)).map((one) =>
    until(`the rehearsal of ${one.name}`, () => startClient(standby, one, { handle: ignore }), { retryErrors: true }),
  );
  const clients = await Promise.all(starts);
  await writeStrays(operator, standby);
  await sleep(ROUNDS_MS / 2);
  await Promise.all(clients.map((client) => client.close()));
  if (victim === 'primary') await lose(operator, app.site);
  const ending = mirrorForms(standby, 'resume');
  if (victim === 'standby')
    await interrupted(operator, ending, draw.pick(0, 200, 600), () => restart(operator, standby));
  await insist(operator, ending);
  for (const [topic, before] of strays)
    await until(async () => (await straysInArchive(standby, topic)) <= before).catch(() =>
      app.report('wrong state', `the archive of ${topic}`, 'it keeps the messages of a rehearsal that has ended'),
    );
  if (victim !== 'primary') return verifyMirror(operator);
  await promoteByForce(operator, point);
  await recover(operator, draw, point, 'intact');
}

/** It loses nothing and repeats nothing. */
async function switchAsPlanned(operator: Operator, draw: Draw): Promise<void> {
  const { app } = operator;
  const [primary, standby] = [app.site, standbyOf(app)];
  const point = await reachRecoveryPoint(app);
  await Promise.all(ALL_TOPICS.flatMap((topic) => [app.send(topic), app.send(topic)]));
  operator.note('the application stops');
  await app.leave();
  await pauseComponents(operator, primary);
  await insist(operator, mirrorForms(standby, 'promote', ['--idle', '1s'], { idleMs: 1_000 }));
  await takeOver(operator, standby);
  await recover(operator, draw, point, 'intact');
}

const withSites =
  (run: (operator: Operator, draw: Draw) => Promise<unknown>): Action['run'] =>
  (operator, draw) =>
    run(operator.hastily, draw);

export const SWITCHES: readonly Action[] = [
  {
    name: 'lose the primary and promote by force',
    covers: ['mirror create', 'mirror promote', 'POST /mirrors', 'POST /mirrors/{}/promote'],
    weight: 4,
    run: withSites(losePrimary),
  },
  {
    name: 'switch the sites as planned',
    covers: ['mirror reverse', 'mirror delete', 'POST /mirrors/{}/reverse', 'DELETE /mirrors/{}'],
    run: withSites(switchAsPlanned),
  },
];

export const STANDBY_ACTIONS: readonly Action[] = [
  ...SWITCHES,
  {
    name: 'rehearse a failover',
    covers: ['mirror resume', 'POST /mirrors/{}/resume'],
    weight: 4,
    run: withSites(rehearse),
  },
  { name: 'restore the primary and rewind the standby', covers: [], weight: 1.5, run: withSites(restorePrimary) },
  {
    name: 'interrupt the mirror',
    covers: ['mirror pause', 'mirror alter', 'POST /mirrors/{}/pause', 'PATCH /mirrors/{}'],
    run: withSites(async (operator, { pick }) => {
      const site = standbyOf(operator.app);
      operator.app.startLoad(ALL_TOPICS);
      await insist(operator, mirrorForms(site, 'pause'));
      const api = ['PATCH', `/mirrors/${MIRROR}`, { bytesPerSecond: 10_000_000 }] as const;
      await insist(operator, { cli: `mirror alter ${MIRROR} --rate 10MB`, api, site });
      if (pick(true, false)) await restart(operator, site);
      await insist(operator, mirrorForms(site, 'resume'));
      await verifyMirror(operator);
    }),
  },
];
