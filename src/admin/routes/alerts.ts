/** Firing alerts, their history and their rules. */
import { Type } from '@sinclair/typebox';
import { type AlertEvent, isAtLimit } from '../alerts/evaluator.ts';
import { DEFAULT_RULES, MEASURES, type Measure, sectionOfAlert } from '../alerts/rules.ts';
import { type Api, flag, oneOf } from '../api.ts';
import { nullIfRefused } from '../broker.ts';
import { IF_MATCH, IF_NONE_MATCH } from '../conditions.ts';
import { invalid, notFound } from '../errors.ts';
import { PAGE, page } from '../lists.ts';

export const RULES_MAX = 100;

export const RULE = {
  measure: oneOf(Object.keys(MEASURES) as Measure[]),
  subject: Type.String({
    default: '*',
    maxLength: 255,
    pattern: '^([^*]+|[^*]*\\*)$',
    description: 'A group, a queue, an app or node-N. A trailing * matches any ending.',
  }),
  above: Type.Number({ minimum: 0 }),
  forMs: Type.Integer({
    default: 60_000,
    minimum: 0,
    maximum: 86_400_000,
    description: 'How long a change must last before the alert fires or clears.',
  }),
  severity: oneOf(['warning', 'critical'], { default: 'warning' }),
  enabled: Type.Boolean({ default: true }),
};

export function checkRuleName(name: string): void {
  if (!/^\w[\w.-]{0,63}$/.test(name))
    throw invalid('name', 'must have 1 to 64 letters, digits, dots, underscores or hyphens');
}

/** The measure tells what kind of thing the subject is. It is null if the rule has been deleted. */
export type ListedAlert = AlertEvent & {
  readonly measure: Measure | null;
  /** The section of the manual that says what to do, as a path below the portal's address. */
  readonly manual: string;
  /** `value` and `text` are from when the alert fired. `valueNow` is null if it cannot be measured, or was not asked for. */
  readonly valueNow?: number | null;
};

export function alertRoutes(api: Api): void {
  const { alerts, sampler } = api.core;
  const list = { access: 'describe', query: PAGE } as const;

  async function withMeasures(events: readonly AlertEvent[]): Promise<ListedAlert[]> {
    const measures = new Map((await alerts.rules()).map(({ name, measure }) => [name, measure]));
    return events.map((event) => {
      const measure = measures.get(event.rule) ?? null;
      return { ...event, measure, manual: sectionOfAlert(measure) };
    });
  }

  const measured = flag('Measure the present value of each, as valueNow.');
  api.get(
    '/alerts',
    {
      summary: 'List the firing alerts; while more is true, further ones may be left out',
      ...list,
      query: { ...PAGE, measured },
    },
    async ({ query }) => {
      const firing = await withMeasures((await alerts.state()).firing);
      const snapshot = query.measured && firing.length > 0 ? await sampler.snapshot().catch(nullIfRefused) : null;
      const measures = new Set(firing.map(({ measure }) => measure));
      const readings = new Map([...measures].map((one) => [one, one && snapshot && MEASURES[one]?.read(snapshot)]));
      const items = firing.map(
        (alert): ListedAlert => ({
          ...alert,
          valueNow: readings.get(alert.measure)?.values.get(alert.subject) ?? null,
        }),
      );
      return { ...page(items, query), more: isAtLimit(firing) };
    },
  );

  api.get('/alerts/events', { summary: 'List recent alert events, newest first', ...list }, async ({ query }) =>
    page(await withMeasures((await alerts.state()).events.toReversed()), query),
  );

  api.get('/alerts/rules', { summary: 'List the alert rules', ...list }, async ({ query }) => {
    // Read first, so that no version is newer than its rule.
    const versions = await alerts.versions();
    const rules = (await alerts.rules()).map((rule) => ({
      ...rule,
      builtIn: DEFAULT_RULES.some(({ name }) => name === rule.name),
      version: String(versions.get(rule.name) ?? 0),
    }));
    return page(rules, query);
  });

  api.put(
    '/alerts/rules/:name',
    { summary: 'Create or replace an alert rule', body: RULE, headers: { ...IF_MATCH, ...IF_NONE_MATCH } },
    async ({ session, params: { name }, body, ifVersion }) => {
      checkRuleName(name);
      const others = (await alerts.rules()).filter((rule) => rule.name !== name);
      if (others.length >= RULES_MAX) throw invalid('name', `is new, and the limit of ${RULES_MAX} rules is reached`);
      await alerts.setRule(name, { name, ...body }, ifVersion);
      session.audit('setAlertRule', 'alertRule', name, body);
      return { name, ...body };
    },
  );

  api.delete(
    '/alerts/rules/:name',
    { summary: 'Delete a rule, or restore a built-in one', headers: IF_MATCH },
    async ({ session, params: { name }, ifVersion }) => {
      if (!(await alerts.rules()).some((rule) => rule.name === name)) throw notFound(`alert rule ${name}`);
      await alerts.setRule(name, null, ifVersion);
      session.audit('deleteAlertRule', 'alertRule', name);
    },
  );
}
