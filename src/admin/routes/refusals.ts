/** Who is being refused, on which topic, and why. */
import { Type } from '@sinclair/typebox';
import { groupBy } from '../../base/collections.ts';
import { CLUSTER } from '../../model/access/access.ts';
import type { Refusal, ShardRefusal } from '../../model/activity/refusals.ts';
import { appNameOf } from '../../model/budgets/app.ts';
import type { Api } from '../api.ts';
import { PAGE, type Page, page } from '../lists.ts';
import { readFullApps } from '../monitoring/apps.ts';
import { sum } from '../monitoring/collect.ts';
import { gatherReports, type MissingNode } from '../monitoring/reports.ts';
import { reused } from '../monitoring/reused.ts';
import type { Session } from '../session.ts';

export interface Refusals extends Page<Refusal> {
  /** The sum of all matching rows, whatever the search and the page. */
  readonly perSecond: number;
  /** The matching apps that have reached their limit on stored bytes, even if no message has been refused yet. */
  readonly fullApps: readonly string[];
  readonly missing: readonly MissingNode[];
}

const rateOf = (rows: readonly Refusal[]): number => Math.round(100 * sum(rows.map((row) => row.perSecond))) / 100;

/** Adds up the rows of all shards. Those that are being refused most come first, and then the most recent. */
function merged<Row extends Refusal>(rows: readonly Row[], keyOf: (row: Row) => unknown = () => ''): Row[] {
  const groups = groupBy(
    rows.toSorted((a, b) => b.lastAt - a.lastAt),
    (row) => JSON.stringify([row.user, row.protocol, row.topic, row.code, keyOf(row)]),
  );
  return [...groups.values()]
    .map((same) => ({
      ...same[0],
      count: sum(same.map(({ count }) => count)),
      perSecond: rateOf(same),
      firstAt: Math.min(...same.map(({ firstAt }) => firstAt)),
    }))
    .sort((a, b) => b.perSecond - a.perSecond);
}

function visibleTo(session: Session, rows: readonly ShardRefusal[]): Refusal[] {
  const seesAll = session.may('describe', CLUSTER);
  return rows.flatMap(({ isById, ...row }) => {
    const [isOwn, ownsTopic] = [session.speaksFor(row.user), session.speaksFor(row.app)];
    const may = (action: 'describe' | 'read'): boolean => session.may(action, { type: 'topic', name: row.topic });
    if (!seesAll && !isOwn && !ownsTopic) return [];
    // Another user's message may name that user's groups, and the reason of a schema or plugin may quote the record.
    const message = isOwn || (seesAll && (row.code !== 'REJECTED_RECORD' || may('read'))) ? row.message : '';
    if (seesAll || ownsTopic || may('describe')) return { ...row, message };
    // Names and ids are easy to guess, so a refusal must not reveal the app or the name behind one.
    return { ...row, message, app: '', topic: isById ? '' : row.topic };
  });
}

export function refusalRoutes(api: Api): void {
  const { broker } = api;
  const readRows = reused(async () => {
    const { reports, missing } = await gatherReports(broker, (at) => broker.monitor({ kind: 'refusals' }, at));
    const rows = reports.flatMap(({ report }) => report);
    return { rows: merged(rows, ({ isById }) => isById), missing };
  });

  api.get(
    '/refusals',
    {
      summary: "List the cluster's refusals of the last hour, by user, protocol, topic and cause",
      access: 'delegated',
      query: {
        ...PAGE,
        topic: Type.Optional(Type.String({ description: 'Keeps the refusals on this topic.' })),
        user: Type.Optional(
          Type.String({ description: 'Keeps those of this user, and for an app also those on its topics.' }),
        ),
      },
    },
    async ({ session, query: { topic, user, ...query } }): Promise<Refusals> => {
      const [{ rows, missing }, full] = await Promise.all([readRows(), readFullApps(broker)]);
      const matching = merged(
        visibleTo(session, rows).filter(
          (row) => row.topic === (topic ?? row.topic) && (user === undefined || [row.user, row.app].includes(user)),
        ),
      );
      const fullApps = full
        .filter(({ name }) => session.may('describe', CLUSTER) || session.speaksFor(name))
        .filter(({ name, vhostTopic }) => topic === undefined || topic === vhostTopic || appNameOf(topic) === name)
        .flatMap(({ name }) => (name === (user ?? name) ? name : []));
      const textOf = (row: Refusal): string => [row.user, row.protocol, row.topic, row.code, row.message].join(' ');
      return { ...page(matching, query, textOf), perSecond: rateOf(matching), fullApps, missing };
    },
  );
}
