/** Exports the cluster's configuration as one document, and makes the cluster match one. */

import { SCHEMAS_NAMESPACE } from '../../model/metadata/schemas.ts';
import type { SectionName } from '../../model/metadata/state-kinds.ts';
import type { Applied } from '../../model/operations/configuration.ts';
import type { Impact } from '../../model/operations/impact.ts';
import { RegistryError } from '../../schemas/registry.ts';
import { readApps } from '../apps/storage.ts';
import { ApiError, toApiError } from '../errors.ts';
import { quotas, rules, users } from './access.ts';
import { alerts } from './alerts.ts';
import { amqp } from './amqp.ts';
import { apps, checkPartitions } from './apps.ts';
import { Entry } from './entry.ts';
import { grants } from './grants.ts';
import { type Change, type Cluster, Plan, type Section } from './plan.ts';
import { queues } from './queues.ts';
import { repeats } from './repeats.ts';
import { schemas } from './schemas.ts';
import { settings } from './settings.ts';
import { topics } from './topics.ts';

/** In the order in which they depend on each other. */
const SECTIONS = {
  settings,
  schemas,
  topics,
  queues,
  amqp,
  repeats,
  users,
  apps,
  rules,
  quotas,
  alerts,
} satisfies Record<SectionName, Section>;
/** An app's own file. */
const APP_SECTIONS = { schemas, topics, queues, grants };

const sectionsOf = ({ app }: Cluster): [name: string, Section][] =>
  Object.entries(app === undefined ? SECTIONS : APP_SECTIONS);

/** No step starts after this time, so that the response precedes the server's timeout. */
const STEPS_MS_MAX = 30_000;

type Exported = Partial<Record<keyof typeof SECTIONS, unknown>>;

/** Empty sections are included, so that pruning by the document restores them. */
export async function exportConfiguration(cluster: Cluster, withPasswords: boolean): Promise<Exported> {
  const document: Record<string, unknown> = {};
  for (const [name, section] of sectionsOf(cluster)) document[name] = await section.read(cluster, withPasswords);
  return document;
}

/** Other sections need these before `apps` is validated. */
async function appsOf({ api, app }: Cluster, document: object, prunes: boolean): Promise<Plan['apps']> {
  const section: unknown = app === undefined ? Reflect.get(document, 'apps') : undefined;
  const listed: string[] = Array.isArray(section) ? section.map((item) => item?.name) : [];
  const existing = [...(await readApps(api.broker)).keys()];
  return {
    listed: new Set(listed),
    remaining: new Set(prunes && Array.isArray(section) ? listed : [...existing, ...listed]),
    all: new Set([...existing, ...listed]),
  };
}

/** Explains a section that belongs in the other kind of file. */
function refuseMisplaced(root: Entry, { app }: Cluster): void {
  for (const [name, entry] of root.entries()) {
    if (app === undefined && name === 'grants') entry.refuse("is a section of an app's file; apply that with --app");
    if (app !== undefined && Object.hasOwn(SECTIONS, name) && !Object.hasOwn(APP_SECTIONS, name))
      entry.refuse(`is only for an administrator's file; an app's has ${Object.keys(APP_SECTIONS).join(', ')}`);
  }
}

async function planOf(cluster: Cluster, document: object, { prune: prunes, graceMs = 0 }: Options): Promise<Plan> {
  const { api, session, app } = cluster;
  const { broker } = api;
  const known = sectionsOf(cluster);
  // A section without a value prunes nothing. An empty list does.
  const given = known.filter(([name]) => (Reflect.get(document, name) ?? null) !== null);
  const sections = new Set(given.map(([name]) => name));
  const plan = new Plan(cluster, { prunes, graceMs, sections, apps: await appsOf(cluster, document, prunes) });
  plan.registry.apply(await broker.ask('metadata-cache/0', { type: 'readDocuments', namespace: SCHEMAS_NAMESPACE }));
  for (const topic of (await broker.call({ call: 'topics' })).topics) {
    plan.storedTopics.set(topic.name, topic);
    if (session.may('describe', { type: 'topic', name: topic.name })) plan.topics.add(topic.name);
  }
  const { definitions } = await broker.call({ call: 'queueDefinitions' });
  for (const queue of definitions) plan.queues.set(queue.name, queue.settings);
  await plan.attempt(async () => {
    const root = new Entry(document);
    refuseMisplaced(root, cluster);
    const fields = root.fields(...known.map(([name]) => name));
    for (const [name, section] of given) await plan.attempt(() => section.plan(fields[name] as Entry, plan));
    if (app === undefined) return;
    const limit = (await readApps(broker)).get(app)?.record.partitionsMax ?? null;
    checkPartitions(fields.topics as Entry, plan, app, limit);
  });
  // An invalid item would look absent.
  if (plan.problems.length === 0) for (const remove of plan.removals) await plan.attempt(remove);
  return plan;
}

export interface Options {
  readonly prune: boolean;
  readonly dryRun: boolean;
  /** How long the passwords that the document replaces stay valid. By default they end at once. */
  readonly graceMs?: number | undefined;
}

/** @throws ApiError with `problems` if the document is invalid, or with `changes` if a step fails after others. */
export async function applyConfiguration(cluster: Cluster, document: object, options: Options): Promise<Applied> {
  const deadline = performance.now() + STEPS_MS_MAX;
  const plan = await planOf(cluster, document, options);
  const problems = plan.problems.map(({ path, message }) => ({ path, message }));
  if (problems.length > 0)
    throw new ApiError(400, 'INVALID_CONFIGURATION', 'the configuration is invalid; nothing was changed', { problems });
  const steps = [...plan.steps, ...plan.lastSteps];
  if (options.dryRun) return { changes: steps.flatMap((step) => step.changes), more: false };
  const changes: Change[] = [];
  for (const step of steps) {
    if (changes.length > 0 && performance.now() > deadline) return { changes, more: true };
    try {
      const { impact }: { impact?: Impact } = Object(await step.run());
      const last = impact?.undo && step.changes.findLast(({ destroys }) => destroys !== undefined);
      changes.push(...step.changes.map((change) => (last && change === last ? { ...change, impact } : change)));
    } catch (error) {
      // Another team has changed the registry since the plan was made.
      if (error instanceof RegistryError && error.statusCode === 500) return { changes, more: true };
      const { status, code } = toApiError(error as Error);
      const { action, kind, name } = step.changes[0] as Change;
      throw new ApiError(status, code, `could not ${action} ${kind} ${name}: ${(error as Error).message}`, {
        hint: 'The changes before it are made. Apply the file again to make the rest.',
        changes,
      });
    }
  }
  return { changes, more: false };
}
