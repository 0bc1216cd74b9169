/** Exports and imports definitions. */
import { groupBy } from '../../../base/collections.ts';
import { MIB } from '../../../model/limits.ts';
import { badRequest } from '../errors.ts';
import { applyDefinitions } from '../import.ts';
import { type Note, planDefinitions } from '../import-plan.ts';
import type { Management } from '../management.ts';
import type { Permission } from '../rules.ts';
import { Users } from '../users.ts';
import { listVhosts } from '../vhosts.ts';
import { storedClusterName, versionsOf } from './overview.ts';
import type { Call, Router } from './router.ts';
import { permissionView, userViews } from './users.ts';
import {
  bindingDefinition,
  exchangeDefinition,
  policyValue,
  policyView,
  queueDefinition,
  vhostDefinition,
} from './views.ts';

const DEFINITIONS_BYTES_MAX = 32 * MIB;
const NOTES_SHOWN = 20;

/** Leaves out what belongs to a connection, and what every virtual host has. */
async function contentsOf(management: Management, vhost: string) {
  const queues = (await management.rows(vhost, 'queues')).filter(({ exclusive }) => !exclusive);
  const names = new Set(queues.map(({ name }) => name));
  const policies = await management.rows(vhost, 'policies');
  return {
    parameters: policies
      .filter(({ operator }) => operator)
      .map((policy) => ({ vhost, component: 'operator_policy', name: policy.name, value: policyValue(policy) })),
    policies: policies.filter(({ operator }) => !operator).map((policy) => policyView(vhost, policy)),
    queues: queues.map((row) => queueDefinition(vhost, row)),
    exchanges: (await management.rows(vhost, 'exchanges'))
      .filter(({ name }) => name !== '' && !name.startsWith('amq.'))
      .map((row) => exchangeDefinition(vhost, row)),
    bindings: (await management.rows(vhost, 'bindings'))
      .filter(({ destinationType, destination }) => destinationType === 'exchange' || names.has(destination))
      .map((row) => bindingDefinition(vhost, row)),
  };
}

/** Without these, an import of the export would grant what an earlier import has denied. */
function topicPermissionsOf({ user, vhost, withheld = [] }: Permission): object[] {
  return [...groupBy(withheld, ({ exchange }) => exchange)].map(([exchange, rights]) => {
    // The first pattern matches no key, not even the empty one.
    const patternOf = (kind: string): string => (rights.some(({ action }) => action === kind) ? '(?!)' : '.*');
    return { user, vhost, exchange, write: patternOf('write'), read: patternOf('read') };
  });
}

async function exportAll({ broker, management }: Call): Promise<object> {
  const [users, vhosts, clusterName] = await Promise.all([
    Users.load(management),
    listVhosts(management),
    storedClusterName(management),
  ]);
  const contents: Awaited<ReturnType<typeof contentsOf>>[] = [];
  for (const { name } of vhosts) contents.push(await contentsOf(management, name));
  const sections = ['parameters', 'policies', 'queues', 'exchanges', 'bindings'] as const;
  return {
    ...versionsOf(broker),
    users: await userViews(broker, users.all),
    vhosts: vhosts.map(vhostDefinition),
    permissions: users.permissions.map(permissionView),
    topic_permissions: users.permissions.flatMap(topicPermissionsOf),
    global_parameters: clusterName === undefined ? [] : [{ name: 'cluster_name', value: clusterName }],
    ...Object.fromEntries(sections.map((section) => [section, contents.flatMap((one): object[] => one[section])])),
  };
}

const summary = (notes: readonly Note[]): string =>
  notes
    .slice(0, NOTES_SHOWN)
    .map(({ at, message }) => `${at}: ${message}`)
    .join('; ') + (notes.length > NOTES_SHOWN ? `; and ${notes.length - NOTES_SHOWN} more` : '');

export function definitionRoutes(router: Router): void {
  router.get('/definitions', 'admin', exportAll);

  router.get('/definitions/:vhost', 'admin', async ({ broker, management, params }) => {
    const sections = Object.entries(await contentsOf(management, params.vhost));
    const anywhere = sections.map(([section, items]) => [section, items.map(({ vhost: _, ...item }) => item)]);
    return { ...versionsOf(broker), ...Object.fromEntries(anywhere) };
  });

  router.post(
    ['/definitions', '/definitions/:vhost'],
    'admin',
    async ({ management, request, query, params }) => {
      const plan = planDefinitions(request.body, (params as { vhost?: string }).vhost);
      const isPartial = query.flag('partial', false);
      const losses = plan.notes.filter(({ harmless }) => !harmless);
      if (losses.length > 0 && !isPartial)
        throw badRequest(
          `nothing was imported; add ?partial=true or use callboard import rabbitmq to accept this: ${summary(losses)}`,
        );
      const { failures, notes } = await applyDefinitions(management, plan);
      if (failures.length > 0) throw badRequest(`all else was imported, but not ${summary(failures)}`);
      return isPartial ? { notes: [...plan.notes, ...notes] } : undefined;
    },
    DEFINITIONS_BYTES_MAX,
  );
}
