/** The `apps` section. It has the apps' rules and quotas, whereas their passwords are in `users`. */

import { someOf } from '../../base/text.ts';
import { NO_PASSWORD } from '../../model/access/password-hash.ts';
import {
  APP_DEFAULTS,
  APP_LIMITS,
  type AppLimits,
  appNameOf,
  countsBytes,
  GRANTS,
  isOutcomeTopic,
  mqttTopicOf,
  outcomesText,
  showLimit,
} from '../../model/budgets/app.ts';
import { RESULT_PARTITIONS, resultsTopicOf } from '../../model/queues/job.ts';
import { deadLetterTopicOf } from '../../model/queues/named-queue.ts';
import { BYTE_UNITS } from '../../model/units.ts';
import { APPS_MAX, Apps } from '../apps/apps.ts';
import { grantsIn, isGrant, isTeamGrant, type StoredRule } from '../apps/rules.ts';
import type { Entry } from './entry.ts';
import { grantsOf, planGrants } from './grants.ts';
import { compact, differences, type Plan, type Section } from './plan.ts';

const shown = (limits: AppLimits): Record<string, unknown> =>
  Object.fromEntries(APP_LIMITS.map((name) => [name, showLimit(name, limits[name])]));

function limitOf(name: keyof AppLimits, entry: Entry): number | null {
  if (entry.value === 'none') return null;
  // Kafka's tools can set a quota to a fraction.
  if (!name.endsWith('Max') && typeof entry.value === 'number' && entry.value > 0) return entry.value;
  return entry.integer(1, Number.MAX_SAFE_INTEGER, countsBytes(name) ? BYTE_UNITS : {});
}

async function planTeam(entry: Entry, plan: Plan, present: Apps, name: string): Promise<void> {
  if (!entry.given && !plan.prunes) return;
  const team = entry.given ? await entry.check(() => present.checkTeam(entry.text())) : null;
  const details = differences({ team: present.teamOf(name) ?? 'none' }, { team: team ?? 'none' });
  if (details.length > 0) plan.add('change', 'app', name, details, () => present.setTeam(name, team));
}

/** The catalog checks each topic only against those that exist, and against the present limit. */
export function checkPartitions(item: Entry, plan: Plan, name: string, limit: number | null): void {
  const planned = [...plan.listedTopics].map(([topic, { partitions }]) => [topic, partitions.length] as const);
  const existing = [...plan.storedTopics].map(([topic, { partitions }]) => [topic, partitions.length] as const);
  const own = (topics: typeof planned) => [...new Map(topics)].filter(([topic]) => appNameOf(topic) === name);
  const total = (topics: typeof planned): number => topics.reduce((sum, [, count]) => sum + count, 0);
  const ofJobs = [...plan.queues].flatMap(([queue, { jobs, deadLetterTopic = deadLetterTopicOf(queue) }]) =>
    jobs
      ? ([
          [resultsTopicOf(queue), Object.keys(RESULT_PARTITIONS).length],
          [deadLetterTopic ?? '', 1],
        ] as const)
      : [],
  );
  const after = own([...ofJobs, ...existing, ...planned]);
  if (limit === null || total(after) <= Math.max(limit, total(own(existing)))) return;
  const outcomes = outcomesText(total(after.filter(([topic]) => isOutcomeTopic(topic))));
  item.refuse(
    `the topics of ${name} would have ${total(after)} partitions, and its partitionsMax is ${limit}${outcomes}`,
  );
}

async function planCreation(item: Entry, plan: Plan, present: Apps, name: string, limits: AppLimits): Promise<void> {
  const existing = await item.check(() => present.check(name));
  const mqtt = plan.listedTopics.get(mqttTopicOf(name));
  if (mqtt && mqtt.settings.mqttPrefix !== name) item.refuse(`the topic ${mqtt.name} must have the mqttPrefix ${name}`);
  const hasAccount =
    present.accountOf(name) !== null ||
    plan.steps.some(({ changes }) => changes.some((one) => one.kind === 'user' && one.name === name));
  const details = [
    ...differences(undefined, compact(shown(limits), shown(APP_DEFAULTS))),
    ...(existing.length > 0 ? [`takes over ${someOf(existing)}`] : []),
    ...(hasAccount ? [] : [`no password yet; get one with "callboard app alter ${name} --new-secrets"`]),
  ];
  plan.add('create', 'app', name, details, async () =>
    (await Apps.load(plan.api, plan.session)).create(name, limits, { passwordHash: NO_PASSWORD }),
  );
}

export const apps: Section = {
  async read({ api, session }) {
    const present = await Apps.load(api, session);
    return present.names
      .map((name) => present.definitionOf(name))
      .filter(({ state }) => state !== 'deleting')
      .map(({ name, team, limits }) => {
        const grants = grantsIn(present.rules.filter((rule) => rule.user === name && !isTeamGrant(rule)));
        return compact({ name, ...(team !== null && { team }), ...shown(limits), ...grants }, shown(APP_DEFAULTS));
      });
  },

  async plan(entry, plan) {
    const { api, session } = plan;
    const present = await Apps.load(api, session);
    const listed = await plan.each(entry, async (item, claim) => {
      const fields = item.fields('name', 'team', ...APP_LIMITS, ...GRANTS);
      const name = fields.name.text();
      claim(name);
      const before = present.names.includes(name) ? present.definitionOf(name) : undefined;
      const given = APP_LIMITS.flatMap((limit) =>
        fields[limit].given ? [[limit, limitOf(limit, fields[limit])]] : [],
      );
      const limits: AppLimits = {
        ...(plan.prunes ? APP_DEFAULTS : present.limitsOf(name)),
        ...Object.fromEntries(given),
      };
      if (before !== undefined) checkPartitions(item, plan, name, limits.partitionsMax);
      const details = before?.state === 'ready' ? differences(shown(before.limits), shown(limits)) : [];
      // The file's topics may need the new limit.
      if (details.length > 0)
        plan.steps.unshift({
          changes: [{ action: 'change', kind: 'app', name, details }],
          run: () => present.alter(name, limits),
        });
      if (before?.state !== 'ready') await planCreation(item, plan, present, name, limits);
      await planTeam(fields.team, plan, present, name);
      const granted: StoredRule[] = present.rules.filter((rule) => rule.user === name && isGrant(rule));
      const owned = granted.filter((rule) => rule.declaredBy === 'platform' || plan.covers(rule.name));
      planGrants(plan, await grantsOf(fields, name, plan), granted, owned);
    });
    if (new Set([...present.names, ...listed]).size > APPS_MAX)
      entry.refuse(`there would be more than ${APPS_MAX} apps`);
    // The other sections decide about its account, topics and virtual host.
    const what = { account: !plan.sections.has('users'), data: false };
    plan.onPrune(() => {
      for (const name of present.names)
        if (!listed.has(name)) plan.add('delete', 'app', name, [], () => present.delete(name, what));
    });
  },
};
