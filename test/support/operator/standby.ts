/**
 * Runs the mirror between the two sites as the guide "Losing a site" says, and tells the ledger what a switch may cost.
 *
 * Before a site is lost, the test waits until the standby's status claims a **recovery point**. Whatever was acknowledged
 * before it must survive, and whatever was finished before it must not be repeated. A later message may be lost. But if
 * the promoted site has it, every consumer must get it: work may be repeated, and never skipped.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import type { MirrorStatus, MirrorVerification } from '../../../src/model/mirror/reports.ts';
import { until } from '../until.ts';
import type { Application } from './application.ts';
import { connectTo } from './clients.ts';
import { ALL_TOPICS, CONSUMERS, isComponent, isPlugin } from './consumers.ts';
import type { Entry, Sent } from './ledger.ts';
import { settle } from './observe.ts';
import type { Forms, Operator } from './operator.ts';
import type { Site } from './site.ts';

/** Both sites give their mirror this name, which the actors' consent to a forced promotion names too. */
export const MIRROR = 'standby';

export interface RecoveryPoint {
  /** The number of messages that were sent before it. */
  readonly sent: number;
  readonly finished: ReadonlySet<Entry>;
}

/** Queues and sessions show a message as finished before that is on disk. */
const CHECKPOINT_MS = 1_500;
const SETTLE_MS = 4_000;
const CATCH_UP_MS_MAX = 120_000;

export const standbyOf = ({ standby }: Application): Site => standby as Site;

export const mirrorForms = (site: Site, verb: string, flags: readonly string[] = [], body: object = {}): Forms => ({
  cli: ['mirror', verb, MIRROR, ...flags, '--timeout', '2min'],
  api: ['POST', `/mirrors/${MIRROR}/${verb}`, body],
  site,
});

/** For a command that the guide promises to work. */
export async function insist(operator: Operator, forms: Forms): Promise<void> {
  if (!(await operator.run(forms))) throw new Error(`a step of the guide was refused: ${operator.response.text}`);
}

export async function statusAt(site: Site): Promise<MirrorStatus> {
  const { status, text, json } = await site.api('GET', `/mirrors/${MIRROR}`);
  if (status !== 'done') throw new Error(text);
  return json as MirrorStatus;
}

/** The forms of `create` or `reverse`, by which the standby follows the application's site. */
export function followForms(app: Application, verb: 'create' | 'reverse'): Forms {
  const { brokers: from, adminUrl, login } = app.site;
  const schemas = { url: `${adminUrl}/registry`, ...login };
  const logins = login ? ['--source-user', login.user, '--schemas-user', login.user] : [];
  const isNew = verb === 'create';
  const body = {
    from,
    schemas,
    ...(login && { sasl: login }),
    ...(isNew && { name: MIRROR, acls: login !== undefined }),
  };
  const flags = ['--from', from.join(), '--schemas', schemas.url, ...logins, ...(isNew && login ? ['--acls'] : [])];
  const forms = mirrorForms(standbyOf(app), verb, flags, body);
  return isNew ? { ...forms, api: ['POST', '/mirrors', body] } : forms;
}

export async function createMirror(operator: Operator): Promise<void> {
  await insist(operator, followForms(operator.app, 'create'));
  await operator.app.installComponents(standbyOf(operator.app));
}

/** Pauses the load, lets the consumers finish, and waits until the standby says that it has all of that. */
export async function reachRecoveryPoint(app: Application): Promise<RecoveryPoint> {
  await app.pauseLoad();
  await settle(app, SETTLE_MS);
  const finished = new Set(CONSUMERS.flatMap((one) => app.ledger.entries(one, ({ isCommitted }) => isCommitted)));
  await sleep(CHECKPOINT_MS);
  const now = Date.now();
  await until('the standby to catch up', () => statusAt(standbyOf(app)), {
    accept: ({ state, problems, lagRecords, stateAt, offsetsAt }) =>
      state === 'copying' && problems.length === 0 && lagRecords === 0 && Math.min(stateAt ?? 0, offsetsAt ?? 0) > now,
    retryErrors: true,
    timeoutMs: CATCH_UP_MS_MAX,
  });
  return { sent: app.ledger.size, finished };
}

export async function verifyMirror(operator: Operator): Promise<void> {
  await reachRecoveryPoint(operator.app);
  standbyOf(operator.app).isRestored = false;
  await insist(operator, { api: ['POST', `/mirrors/${MIRROR}/verify`, {}], site: standbyOf(operator.app) });
  const { equal, topics, stateDifferences = [] } = operator.response.json as MirrorVerification;
  const differences = [...topics.filter((one) => one.differences.length > 0), ...stateDifferences];
  if (!equal) operator.app.report('wrong state', 'mirror verify', JSON.stringify(differences));
}

/** The ids of the messages that the site has in its topics, or will deliver to them. */
async function idsAt(site: Site): Promise<Set<number>> {
  await using client = await connectTo(site);
  const delayed = await client.admin().scheduled.list({ topic: 'shop.reminders', limit: 1_000 });
  const texts = delayed.map(({ value }) => Buffer.from(value ?? '').toString());
  for (const topic of ALL_TOPICS)
    for await (const { value } of client.find({ topic, since: 0 })) texts.push(`${value}`);
  return new Set(texts.flatMap((text) => /"id":(\d+)/.exec(text)?.[1] ?? []).map(Number));
}

/** Enters what has become of the messages at a site that has gone on from the recovery point. */
export async function accountForLoss(operator: Operator, site: Site, point: RecoveryPoint): Promise<void> {
  const { app } = operator;
  const ids = await until('the records of the site', () => idsAt(site), { retryErrors: true });
  const isLate = ({ id }: Sent) => id >= point.sent;
  app.ledger.lose(
    ALL_TOPICS.flatMap((topic) => app.ledger.messagesOf(topic)).filter((one) => isLate(one) && !ids.has(one.id)),
  );
  if (site.isRestored) {
    operator.note('the offsets of db are deleted in PostgreSQL, as the manual says for a restored site');
    await app.deleteDatabaseOffsets();
  }
  for (const consumer of CONSUMERS) {
    operator.mayRepeat(consumer, (entry) => !point.finished.has(entry), 2);
    app.conditionOf(consumer).mayMiscount ||= isPlugin(consumer);
  }
}

/** A mirror does not copy whether a plugin or connector is paused. */
export async function pauseAsBefore(operator: Operator, site: Site): Promise<void> {
  for (const component of CONSUMERS.filter(isComponent))
    await operator.setPausedAt(site, component, operator.app.conditionOf(component).holds.has('paused'));
}

export async function pauseComponents(operator: Operator, site: Site, among = CONSUMERS): Promise<void> {
  for (const component of among.filter(isComponent)) await operator.setPausedAt(site, component, true);
}

/** Moves the application to the standby, whose primary is lost. Needs an application that has left. */
export async function promoteByForce(operator: Operator, point: RecoveryPoint): Promise<void> {
  const site = standbyOf(operator.app);
  await insist(operator, mirrorForms(site, 'promote', ['--force'], { force: true }));
  await accountForLoss(operator, site, point);
  await takeOver(operator, site);
}

export async function takeOver(operator: Operator, site: Site): Promise<void> {
  await operator.app.installComponents(site);
  await pauseAsBefore(operator, site);
  operator.note(`the application moves to site ${site.name}`);
  await operator.app.enter(site);
  await operator.app.reconnect();
}

/** Makes room for the reversed mirror. */
export async function deleteMirror(operator: Operator, site: Site): Promise<void> {
  if ((await site.api('GET', `/mirrors/${MIRROR}`)).status !== 'done') return;
  await insist(operator, { cli: `mirror delete ${MIRROR}`, api: ['DELETE', `/mirrors/${MIRROR}`], site });
}
