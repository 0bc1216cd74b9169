/** Applies a plan of definitions. It adds and replaces, never deletes, and can be repeated. */

import { groupBy } from '../../base/collections.ts';
import { CallboardError } from '../../client/errors.ts';
import type { AmqpChange } from '../../model/amqp/management.ts';
import { isRefused, ManagementError } from './errors.ts';
import type { DefinitionsPlan, Note, TopicPermission } from './import-plan.ts';
import type { Management } from './management.ts';
import type { Permission } from './rules.ts';
import { Users } from './users.ts';
import { putVhost } from './vhosts.ts';

export const CLUSTER_NAME_KEY = 'cluster-name';

/** Policies come first, because they decide on which coordinator a new queue is placed. */
const ORDER: readonly AmqpChange['change'][] = ['policy', 'exchange', 'queue', 'bind'];

export interface ImportOutcome {
  /** What the broker has refused. */
  readonly failures: readonly Note[];
  readonly notes: readonly Note[];
}

/** No password has this hash. Unlike a random password, it leaves the account to later imports. */
const unknownSecret = () => ({
  passwordHash: `$rabbitmq-sha256$${btoa(String.fromCharCode(...crypto.getRandomValues(new Uint8Array(36))))}`,
});

/** As in RabbitMQ, a topic permission lasts until another one for its exchange replaces it. */
function withDenials(
  { withheld: _, ...permission }: Permission,
  earlier: Permission['withheld'] = [],
  topics: readonly TopicPermission[] = [],
): Permission {
  const withheld = [
    ...earlier.filter(({ exchange }) => !topics.some((topic) => topic.exchange === exchange)),
    ...topics.flatMap(({ exchange, limited }) => limited.map((action) => ({ action, exchange }))),
  ];
  return { ...permission, ...(withheld.length > 0 && { withheld }) };
}

/** @throws CallboardError if the broker cannot be reached, or denies the client the right to import. */
export async function applyDefinitions(management: Management, plan: DefinitionsPlan): Promise<ImportOutcome> {
  const failures: Note[] = [];
  const notes: Note[] = [];
  const attempt = async (at: string, step: () => Promise<unknown>): Promise<void> => {
    try {
      await step();
    } catch (error) {
      const isInvalid = error instanceof CallboardError && error.code.startsWith('INVALID_');
      if (!(isInvalid || error instanceof ManagementError)) throw error;
      failures.push({ at, message: error.message });
    }
  };

  if (plan.clusterName !== undefined) await management.write(CLUSTER_NAME_KEY, { name: plan.clusterName });
  for (const [name, record] of plan.vhosts) await attempt(`vhost '${name}'`, () => putVhost(management, name, record));

  const permissions = groupBy([...plan.permissions, ...plan.topicPermissions], ({ user, vhost }) =>
    JSON.stringify([user, vhost]),
  );
  const users = plan.users.length + permissions.size > 0 ? await Users.load(management) : null;
  for (const user of plan.users) {
    const at = `user '${user.name}'`;
    // RabbitMQ clears the password of a user who has none in the file.
    const secret = user.secret ?? (users?.hasAccount(user.name) ? unknownSecret() : undefined);
    if (users?.isNative(user.name))
      notes.push({ at, message: 'it has an account here, which keeps its password and tags and gets the permissions' });
    else await attempt(at, async () => users?.put({ ...user, secret }));
  }
  for (const entries of permissions.values()) {
    const [{ user, vhost }] = entries;
    const at = `permission of '${user}' in vhost '${vhost}'`;
    const topics = entries.filter((entry) => 'limited' in entry);
    const permission = entries.findLast((entry) => 'configure' in entry) ?? users?.permission(user, vhost);
    if (permission !== undefined)
      await attempt(at, async () =>
        users?.permit(user, vhost, withDenials(permission, users.withheld(user, vhost), topics)),
      );
    else if (topics.some(({ limited }) => limited.length > 0))
      notes.push({
        at,
        message: 'there is none, so its topic permissions are not stored, and do not bind a later one',
      });
  }

  for (const vhost of new Set(plan.changes.map((planned) => planned.vhost)))
    await attempt(`vhost '${vhost}'`, async () => {
      for (const kind of ORDER) {
        const planned = plan.changes.filter((one) => one.vhost === vhost && one.change.change === kind);
        const outcomes = await management.changeAll(
          vhost,
          planned.map(({ change }) => change),
        );
        for (const [index, outcome] of outcomes.entries())
          if (isRefused(outcome)) failures.push({ at: planned[index]?.at ?? '', message: outcome.error.replyText });
      }
    });
  return { failures, notes };
}
