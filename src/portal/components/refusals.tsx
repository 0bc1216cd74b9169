/** Who is being refused and why, as the Overview and the pages of a topic and of an app show it. */

import type { MissingNode } from '../../admin/monitoring/reports.ts';
import type { Refusals } from '../../admin/routes/refusals.ts';
import { OTHER } from '../../model/activity/metrics.ts';
import type { Refusal } from '../../model/activity/refusals.ts';
import { sectionOfError } from '../../model/manual/error-sections.ts';
import { path, useApi, withQuery } from '../api.ts';
import { useCaller } from '../caller.ts';
import { age, compact, count, time } from '../format.ts';
import { Badge, Card, Empty, Links } from './layout.tsx';
import { Cited, ManualLink } from './manual.tsx';
import { type Column, PagedTable, Rows } from './table.tsx';

type Filter = { readonly topic?: string; readonly user?: string };

const FIRST_ROWS = 5;

/** The first few rows, and what holds for all of them. Null loads nothing. */
export const useRefusals = (filter: Filter | null): Refusals | undefined =>
  useApi<Refusals>(filter && withQuery('/refusals', { ...filter, limit: FIRST_ROWS }), 4_000).data;

export const LeftOut = ({ missing = [], what }: { missing?: readonly MissingNode[]; what: string }) => (
  <>
    {missing.map(({ node, reason }) => (
      <div key={node} class="notice warn">
        <strong>Incomplete.</strong> Node {node} {reason === 'outdated' ? 'runs an older release' : 'does not respond'},
        so its {what} are missing.
      </div>
    ))}
  </>
);

export const FullApps = ({ names = [] }: { names?: readonly string[] }) => (
  <>
    {names.slice(0, FIRST_ROWS).map((name) => (
      <div key={name} class="notice bad">
        <strong>The app {name} is full.</strong> Its topics refuse new messages.
        <a href={path`#/apps/${name}/storage`}>See what fills it</a>
      </div>
    ))}
    {names.length > FIRST_ROWS && (
      <div class="notice bad">
        <strong>{names.length} apps are full.</strong> <a href="#/apps?sort=-full">See all</a>
      </div>
    )}
  </>
);

function userOf({ user }: Refusal, seesCluster: boolean) {
  if (seesCluster && user !== '' && user !== OTHER) return <Links to="usage" names={[user]} />;
  return <strong>{user === '' ? 'Not logged in' : user === OTHER ? 'Other users' : user}</strong>;
}

function topicOf({ topic, code }: Refusal, seesCluster: boolean) {
  if (topic === '' || topic === OTHER) return topic === '' ? '–' : 'Other topics';
  return seesCluster && code !== 'UNKNOWN_TOPIC' ? <Links to="topics" names={[topic]} /> : topic;
}

const causeOf = ({ code, message, perSecond }: Refusal) => (
  <>
    <ManualLink to={sectionOfError(code) ?? 'docs/guides/monitoring.md#refusals'}>
      <Badge tone={perSecond > 0 ? 'bad' : undefined}>{code}</Badge>
    </ManualLink>{' '}
    <Cited text={message} />
  </>
);

const ago = (at: number) => <span title={time(at)}>{age(at)} ago</span>;
const rowKey = ({ user, protocol, topic, code }: Refusal): string => JSON.stringify([user, protocol, topic, code]);

/** A caller who does not see the cluster may be refused the page of a user or topic, so it gets no links. */
const columnsFor = (seesCluster: boolean): Column<Refusal>[] => [
  ['User', (row) => userOf(row, seesCluster), '', 'user'],
  ['Topic', (row) => topicOf(row, seesCluster), '', 'topic'],
  ['Protocol', ({ protocol }) => protocol, '', 'protocol'],
  ['Cause', causeOf, 'text', 'code'],
  ['Per second', ({ perSecond }) => compact(perSecond), 'number', 'perSecond'],
  ['Total', (row) => count(row.count), 'number', 'count'],
  ['First', ({ firstAt }) => ago(firstAt), 'number', 'firstAt'],
  ['Last', ({ lastAt }) => ago(lastAt), 'number', 'lastAt'],
];

export const RefusalTable = ({ filter, missing }: { filter: Filter } & Partial<Pick<Refusals, 'missing'>>) => (
  <>
    <LeftOut missing={missing} what="refusals" />
    <PagedTable<Refusal>
      url={withQuery('/refusals', filter)}
      noun="refusals"
      rowKey={rowKey}
      empty={<Empty title="Nothing was refused in the last hour" />}
      columns={columnsFor(useCaller().seesCluster)}
    />
  </>
);

/** For the Overview. Shows nothing if there are no refusals. */
export const FirstRefusals = ({ refusals, href }: { refusals?: Refusals; href: string }) =>
  refusals?.total ? (
    <Card title="Refusals" actions={<a href={href}>Show all {count(refusals.total)}</a>}>
      <Rows rows={refusals.items} rowKey={rowKey} columns={columnsFor(true)} />
    </Card>
  ) : null;

/** Shows only while requests are being refused. */
export const RefusingNotice = ({ refusals, href }: { refusals?: Refusals; href: string }) =>
  refusals?.perSecond ? (
    <div class="notice warn">
      <strong>{compact(refusals.perSecond)} refusals per second.</strong>
      <a href={href}>See who is refused, and why</a>
    </div>
  ) : null;
