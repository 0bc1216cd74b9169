/** The `alerts` section: alert rules, including the built-in ones that were changed. */
import { isDeepStrictEqual } from 'node:util';
import { TIME_UNITS } from '../../model/units.ts';
import { type AlertRule, DEFAULT_RULES } from '../alerts/rules.ts';
import { exactly, validated } from '../api.ts';
import { checkRuleName, RULE, RULES_MAX } from '../routes/alerts.ts';
import { type Cluster, compact, differences, type Section, sortedBy } from './plan.ts';
import { written } from './topics.ts';

const RULE_BODY = exactly(RULE);

const isBuiltIn = (rule: AlertRule): boolean => DEFAULT_RULES.some((one) => isDeepStrictEqual(one, rule));

const shown = ({ measure, subject, above, forMs, severity, enabled }: AlertRule) => ({
  measure,
  subject,
  above,
  ...written({ forMs }),
  severity,
  enabled,
});

async function setRule({ api, session }: Cluster, name: string, rule: AlertRule | null): Promise<void> {
  await api.core.alerts.setRule(name, rule);
  session.audit(rule ? 'setAlertRule' : 'deleteAlertRule', 'alertRule', name, rule ?? undefined);
}

export const alerts: Section = {
  async read({ api }) {
    const own = (await api.core.alerts.rules()).filter((rule) => !isBuiltIn(rule));
    return sortedBy(own, ({ name }) => name).map((rule) =>
      compact({ name: rule.name, ...shown(rule) }, { subject: '*', enabled: true }),
    );
  },

  async plan(entry, plan) {
    const existing = new Map((await plan.api.core.alerts.rules()).map((rule) => [rule.name, rule]));
    const listed = await plan.each(entry, async (item, claim) => {
      const {
        name: named,
        forMs,
        ...fields
      } = item.fields('name', 'measure', 'subject', 'above', 'forMs', 'severity', 'enabled');
      const name = named.text();
      claim(name);
      await named.check(() => checkRuleName(name));
      const before = existing.get(name);
      // `enabled: false` alone turns a built-in rule off.
      const { name: _, ...base } = (plan.prunes ? DEFAULT_RULES.find((rule) => rule.name === name) : before) ?? {
        name,
      };
      const given = Object.entries(fields).flatMap(([field, { value, given }]) => (given ? [[field, value]] : []));
      const body = {
        ...base,
        ...Object.fromEntries(given),
        ...(forMs.given && { forMs: forMs.integer(0, RULE.forMs.maximum as number, TIME_UNITS) }),
      };
      const rule = { name, ...(await item.check(() => validated<Omit<AlertRule, 'name'>>('body', RULE_BODY, body))) };
      plan.add(
        before ? 'change' : 'create',
        'alert rule',
        name,
        differences(before && shown(before), shown(rule)),
        () => setRule(plan, name, rule),
      );
    });
    if (new Set([...existing.keys(), ...listed]).size > RULES_MAX)
      entry.refuse(`there would be more than ${RULES_MAX} rules`);
    plan.onPrune(() => {
      for (const [name, rule] of existing)
        if (!listed.has(name) && !isBuiltIn(rule))
          plan.add('delete', 'alert rule', name, [], () => setRule(plan, name, null));
    });
  },
};
