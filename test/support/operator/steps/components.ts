/** Steps on plugins and connectors. */
import { randomUUID } from 'node:crypto';
import { until } from '../../until.ts';
import { TABLES } from '../application.ts';
import { type Consumer, isComponent, isConnector, isPlugin } from '../consumers.ts';
import type { Forms, Operator } from '../operator.ts';
import type { Action } from './action.ts';
import { holdsRecords } from './topics.ts';

/** Retention deletes the expired records that it has kept for a component, once no definition names their topic. */
function releaseExpired(operator: Operator, consumer: Consumer): void {
  operator.mayDrop(consumer, ({ message }) => !message.isStored && !holdsRecords(operator, consumer, message.topic));
}

export async function reloadConnectors(operator: Operator, change: string): Promise<void> {
  operator.note(`in the settings file, ${change}`);
  operator.app.writeConnectors();
  await operator.run({ cli: 'connector reload --timeout 2min', api: ['POST', '/connectors/reload', {}] });
}

export async function setSources(operator: Operator, connector: Consumer, sources: readonly string[]): Promise<void> {
  operator.app.conditionOf(connector).sources = sources;
  await reloadConnectors(operator, `let ${connector.name} read ${sources.join(' and ')}`);
  operator.noteAbsence(connector);
  releaseExpired(operator, connector);
}

export async function setRemoved(operator: Operator, consumer: Consumer, isRemoved: boolean): Promise<void> {
  const { name } = consumer;
  if (isConnector(consumer)) {
    operator.setHold(consumer, 'removed', isRemoved);
    if (isRemoved) releaseExpired(operator, consumer);
    return reloadConnectors(operator, `${isRemoved ? 'remove' : 'define'} the connector ${name}`);
  }
  const isDone = await operator.run(
    isRemoved
      ? {
          cli: `plugin remove ${name} --timeout 2min`,
          api: ['DELETE', `/plugins/${name}`],
          client: [
            `changePlugin('${name}', 'remove')`,
            (admin, options) => admin.changePlugin(name, 'remove', options),
          ],
          bare: [`plugins remove ${name}`, () => [{ call: 'plugins', action: 'remove', name }]],
          hasPreview: true,
        }
      : { cli: `plugin add ${name}.ts --timeout 2min`, api: ['POST', '/plugins', { file: `${name}.ts` }] },
  );
  if (!isDone) return;
  operator.setHold(consumer, 'removed', isRemoved);
  operator.setHold(consumer, 'paused', false);
  if (isRemoved) releaseExpired(operator, consumer);
}

const isHeldBy = (operator: Operator, consumer: Consumer, hold: 'paused' | 'removed'): boolean =>
  operator.app.conditionOf(consumer).holds.has(hold);

/** The load never uses this key, so the ledger need not know its count. */
const REPAIRED_KEY = 'repaired';

/** Sets, migrates and deletes one actor, which must answer with the result of each change. */
async function repairActor(operator: Operator, consumer: Consumer, count: number): Promise<void> {
  const { app } = operator;
  const { name } = consumer;
  const [actor, query] = [`/plugins/${name}/actor`, `?key=${REPAIRED_KEY}`];
  const steps: readonly (readonly [Forms, expected: number])[] = [
    [
      {
        cli: `actor set ${name} ${REPAIRED_KEY} {"count":${count}}`,
        api: ['PATCH', actor + query, { state: { count } }],
      },
      count,
    ],
    [{ cli: `actor migrate ${name} ${REPAIRED_KEY}`, api: ['POST', `${actor}/migrate${query}`, {}] }, count],
    [{ cli: `actor migrate ${name} --all`, api: ['POST', `${actor}s/migrate`, {}] }, count],
    [{ cli: `actor delete ${name} ${REPAIRED_KEY}`, api: ['DELETE', actor + query] }, 0],
  ];
  // Actors that cannot run for another reason than a pause let a change time out, as the manual says.
  const { holds } = app.conditionOf(consumer);
  const ask = () =>
    app.client
      .actors(name)
      .ask(REPAIRED_KEY, {}, { timeoutMs: 10_000 })
      .catch(() => undefined);
  if (!holds.has('paused') && !holds.has('removed') && (await ask()) === undefined) return;
  for (const [forms, expected] of steps) {
    if (!(await operator.run({ ...forms, hasPreview: true })) || operator.response.status !== 'done') return;
    const answer = await ask();
    if (answer !== undefined && answer.json() !== expected)
      app.report('wrong state', name, `after "${forms.cli}", the actor says ${answer.text()}, and not ${expected}`);
  }
  await skipMessage(operator, name, holds.size === 0);
}

/** A message that always fails holds its key, until the operator skips it. */
async function skipMessage(operator: Operator, name: string, isRunning: boolean): Promise<void> {
  const { app } = operator;
  const [actors, key] = [app.client.actors(name), `failing-${randomUUID()}`];
  const isRetrying = async () => (await actors.state(key))?.retry !== undefined;
  const hasFailed = () => actors.send(key, 'fail').then(() => until(isRetrying, { timeoutMs: 10_000 }));
  if (!isRunning || !(await hasFailed().catch(() => false))) return;
  const api = ['POST', `/plugins/${name}/actor/skip?key=${key}`, {}] as const;
  const hasRun = await operator.run({ cli: `actor skip ${name} ${key}`, api, hasPreview: true });
  if (!hasRun || operator.response.status !== 'done') return;
  if (await isRetrying().catch(() => false)) app.report('wrong state', name, `${key} still retries a skipped message`);
  await app.client.admin().deadLetters.delete(`plugin.${name}`).catch(String);
}

export const COMPONENT_ACTIONS: readonly Action[] = [
  {
    name: 'pause or resume a component',
    isLasting: true,
    covers: [
      ...['pause', 'resume'].flatMap((verb) => [`connector ${verb}`, `POST /connectors/{}/${verb}`]),
      ...['disable', 'enable'].flatMap((verb) => [`plugin ${verb}`, `POST /plugins/{}/${verb}`]),
    ],
    weight: 3,
    fits: isComponent,
    run: (operator, { consumer }) => operator.setPaused(consumer, !isHeldBy(operator, consumer, 'paused')),
  },
  {
    name: 'remove a component or add it again',
    isLasting: true,
    covers: ['plugin add', 'plugin remove', 'POST /plugins', 'DELETE /plugins/{}'],
    weight: 1.5,
    fits: isComponent,
    run: (operator, { consumer }) => setRemoved(operator, consumer, !isHeldBy(operator, consumer, 'removed')),
  },
  {
    name: 'reload a plugin',
    covers: ['plugin reload', 'POST /plugins/{}/reload'],
    fits: isPlugin,
    run: (operator, { consumer: { name } }) =>
      operator.run({ cli: `plugin reload ${name} --timeout 2min`, api: ['POST', `/plugins/${name}/reload`, {}] }),
  },
  {
    name: 'repair an actor',
    covers: [
      ...['actor set', 'actor migrate', 'actor delete', 'PATCH /plugins/{}/actor', 'DELETE /plugins/{}/actor'],
      ...[
        'POST /plugins/{}/actor/migrate',
        'POST /plugins/{}/actors/migrate',
        'actor skip',
        'POST /plugins/{}/actor/skip',
      ],
    ],
    weight: 2,
    fits: ({ kind }) => kind === 'actors',
    run: (operator, { consumer, pick }) => repairActor(operator, consumer, pick(7, 100)),
  },
  {
    name: "change a connector's definition",
    isLasting: true,
    covers: ['connector reload', 'POST /connectors/reload'],
    weight: 2,
    fits: isConnector,
    run(operator, { consumer, source }) {
      const { app } = operator;
      if (consumer.sources.length === 1) {
        app.table = TABLES.find((table) => table !== app.table) as string;
        return reloadConnectors(operator, `let ${consumer.name} write to the table ${app.table}`);
      }
      const readsAll = app.conditionOf(consumer).sources.length === consumer.sources.length;
      return setSources(
        operator,
        consumer,
        consumer.sources.filter((topic) => !readsAll || topic !== source),
      );
    },
  },
];
