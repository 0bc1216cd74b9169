/**
 * Grants, which the platform's file lists with the app that gets them, and an app's file in its section `grants`. A
 * grant on an app's topic belongs to that app, unless the platform's file has made it. Only its owner prunes it.
 */

import { AUTH_NAMESPACE, documentKeys } from '../../core/access/policy.ts';
import type { AclRule } from '../../model/access/access.ts';
import { APP_NAME_RULE, appNameOf, GRANTS, type Grant, isAppName } from '../../model/budgets/app.ts';
import { Apps } from '../apps/apps.ts';
import { grantRule, grantsIn, isGrant, type StoredRule } from '../apps/rules.ts';
import { planRules } from './access.ts';
import type { Entry } from './entry.ts';
import { type Cluster, compact, type Plan, type Section } from './plan.ts';

/** Bounds what an app's login can add to the rules. */
const APP_GRANTS_MAX = 1_000;

/** Writes the rules' documents, because `alterAcls` needs a right on the cluster and cannot carry `declaredBy`. */
async function alterGrants({ api: { broker }, session, app }: Plan, add: AclRule[], remove: AclRule[]): Promise<void> {
  const declaredBy: StoredRule['declaredBy'] = app === undefined ? 'platform' : 'app';
  await broker.writeDocuments(AUTH_NAMESPACE, [
    ...remove.map((rule) => ({ key: documentKeys.rule(rule), json: null })),
    ...add.map((rule) => ({ key: documentKeys.rule(rule), json: JSON.stringify({ ...rule, declaredBy }) })),
  ]);
  await broker.host.security.refresh();
  const users = new Set([...add, ...remove].map(({ user }) => user));
  session.audit('alterAcls', 'user', [...users].join(), { add, remove });
}

/** The rules that an entry's fields `produce` and `consume` ask for. */
export async function grantsOf(fields: Record<Grant, Entry>, grantee: string, plan: Plan): Promise<AclRule[]> {
  const rules: AclRule[] = [];
  for (const access of GRANTS)
    for (const topic of new Set(fields[access].texts())) {
      const rule = await fields[access].check(() => grantRule(grantee, access, topic));
      await plan.requireOwn(fields[access], rule.name, topic);
      rules.push(rule);
    }
  return rules;
}

/** @param owned the grants that this file's pruning may revoke. */
export function planGrants(plan: Plan, wanted: AclRule[], existing: readonly AclRule[], owned: AclRule[]): void {
  const beyond = (rules: AclRule[], others: readonly AclRule[]): AclRule[] => {
    const keys = new Set(others.map(documentKeys.rule));
    return rules.filter((rule) => !keys.has(documentKeys.rule(rule)));
  };
  const alter = (add: AclRule[], remove: AclRule[]): Promise<void> => alterGrants(plan, add, remove);
  planRules(plan, 'create', beyond(wanted, existing), alter);
  plan.onPrune(() => planRules(plan, 'delete', beyond(owned, wanted), alter));
}

/** An administrator's rule for a user that is not an app is not a grant. */
async function present({ api, session, app }: Cluster): Promise<Record<'all' | 'owned', StoredRule[]>> {
  const { names, rules } = await Apps.load(api, session);
  const all: StoredRule[] = rules.filter((rule) => isGrant(rule) && appNameOf(rule.name) === app);
  const owned = all.filter(({ user, declaredBy }) => (declaredBy ? declaredBy === 'app' : names.includes(user)));
  return { all, owned };
}

/** It accepts any name of an app, because a refusal would tell which apps exist. */
export const grants: Section = {
  async read(cluster) {
    const { owned } = await present(cluster);
    const grantees = [...new Set(owned.map(({ user }) => user))].sort();
    return grantees.map((app) => compact({ app, ...grantsIn(owned.filter(({ user }) => user === app)) }));
  },

  async plan(entry, plan) {
    const wanted: AclRule[] = [];
    await plan.each(entry, async (item, claim) => {
      const fields = item.fields('app', ...GRANTS);
      const grantee = fields.app.text();
      claim(grantee);
      if (!isAppName(grantee)) fields.app.refuse(APP_NAME_RULE);
      wanted.push(...(await grantsOf(fields, grantee, plan)));
    });
    const { all, owned } = await present(plan);
    if (new Set([...wanted, ...(plan.prunes ? [] : owned)].map(documentKeys.rule)).size > APP_GRANTS_MAX)
      entry.refuse(`there would be more than ${APP_GRANTS_MAX} grants; grant a prefix, such as ${plan.app}.orders.*`);
    planGrants(plan, wanted, all, owned);
  },
};
