/** The list of apps, and the page of an app or a plain user. */

import { useState } from 'preact/hooks';
import type { AppHistory } from '../../admin/routes/app-views.ts';
import type { UserUsage } from '../../admin/routes/usage.ts';
import { type AppTotal, totalsCsv } from '../../model/activity/app-report.ts';
import type { UseRates } from '../../model/activity/use.ts';
import type { App, AppContent, AppDetails } from '../../model/budgets/app.ts';
import { path, useApi, withQuery } from '../api.ts';
import { useCaller } from '../caller.ts';
import { Select } from '../components/action.tsx';
import { Chart } from '../components/chart.tsx';
import { Badge, Bar, Card, Empty, Facts, Links, Page, Pending, Stat, Stats, Tabs } from '../components/layout.tsx';
import { RefusalTable, RefusingNotice, useRefusals } from '../components/refusals.tsx';
import { PagedTable, Table } from '../components/table.tsx';
import { bytes, compact, count, type Format } from '../format.ts';
import { saveFile } from '../messages/content.tsx';
import {
  AppAccess,
  type AppRights,
  ChangeLimits,
  CompleteApp,
  CreateApp,
  FullNotice,
  topicLink,
  useAppRights,
} from './app-actions.tsx';
import { Backlogs, Connections, lastUse, MissingNodes, UseTable } from './usage.tsx';

const perSecond: Format = (value) => `${bytes(value)}/s`;
const rateLimit = (limit: number | null): string => (limit === null ? 'None' : perSecond(limit));

function against(format: Format, used: number, limit: number | null, isComplete = true) {
  const text = `${isComplete ? '' : 'at least '}${format(used)}`;
  if (limit === null) return `${text}, no limit`;
  return (
    <Bar value={used / limit} tone={used >= limit ? 'bad' : used >= 0.8 * limit ? 'warn' : 'accent'}>
      {text} of {format(limit)}
    </Bar>
  );
}

const partitionsOf = ({ usage, limits }: App) => against(count, usage.partitions, limits.partitionsMax);
const storageOf = ({ usage, limits }: App) => against(bytes, usage.storedBytes, limits.storedBytesMax, usage.complete);
const stateOf = ({ state, full, banned }: App) =>
  banned || full ? (
    <Badge tone="bad">{banned ? 'banned' : 'full'}</Badge>
  ) : (
    <Badge tone={state === 'ready' ? 'good' : 'warn'}>{state}</Badge>
  );

/** Without `app`, it shows all apps that the caller may see. */
function Totals({ app }: { app?: string }) {
  const [by, setBy] = useState('month');
  const { data, error } = useApi<{ items: AppTotal[] }>(withQuery('/app-usage', { app, by }), 60_000);
  if (data === undefined) return <Pending error={error} />;
  const actions = (
    <>
      <Select aria-label="Period" value={by} onChange={setBy} options={{ month: 'By month', day: 'By day' }} />
      <button type="button" onClick={() => saveFile(`${app ?? 'app'}-usage.csv`, new Blob([totalsCsv(data.items)]))}>
        Download CSV
      </button>
    </>
  );
  return (
    <Card title="Totals (UTC)" actions={actions}>
      <Table
        rows={data.items.toSorted((a, b) => b.period.localeCompare(a.period))}
        rowKey={(row) => data.items.indexOf(row)}
        empty={<Empty title="Nothing has been counted yet" />}
        columns={[
          ['Period', (row) => row.period, '', 'period'],
          ['App', (row) => (row.deleted ? `${row.app} (deleted)` : row.app), 'fill', 'app'],
          ['Messages in', (row) => count(row.messagesIn), 'number', 'messagesIn'],
          ['Bytes in', (row) => bytes(row.bytesIn), 'number', 'bytesIn'],
          ['Messages out', (row) => count(row.messagesOut), 'number', 'messagesOut'],
          ['Bytes out', (row) => bytes(row.bytesOut), 'number', 'bytesOut'],
          ['Peak stored', (row) => bytes(row.storedBytes), 'number', 'storedBytes'],
        ]}
      />
    </Card>
  );
}

export function AppsPage() {
  const { secured, seesCluster, administers } = useCaller();
  const empty = seesCluster ? (
    <Empty title="No apps yet" command="callboard app create shop">
      {!secured && 'Apps need auth.enabled.'}
    </Empty>
  ) : (
    <Empty title="You are in no app's team">An administrator can make one of your groups the team of an app.</Empty>
  );
  return (
    <Page
      title="Apps"
      about="An app is a user with its own names, rights and limits."
      actions={secured && administers && <CreateApp />}
    >
      <PagedTable<App>
        url="/apps"
        noun="apps"
        rowKey={({ name }) => name}
        empty={empty}
        columns={[
          ['Name', ({ name }) => <Links to="apps" names={[name]} />, '', 'name'],
          ['State', stateOf, '', 'full'],
          ['Partitions', partitionsOf, '', 'usage.partitions'],
          ['Stored', storageOf, '', 'usage.storedBytes'],
          ['Topics', ({ usage }) => count(usage.topics), 'number', 'usage.topics'],
          ['Produce limit', ({ limits }) => rateLimit(limits.produceRate), 'number', 'limits.produceRate'],
          ['Consume limit', ({ limits }) => rateLimit(limits.fetchRate), 'number', 'limits.fetchRate'],
        ]}
      />
      {secured && <Totals />}
    </Page>
  );
}

/** The parts of a topic's size that are not its records. */
const PARTS = [
  ['Delayed', (row: AppContent) => <a href="#/scheduled">{bytes(row.scheduledBytes)}</a>, 'number', 'scheduledBytes'],
  ['Retained or queued', (row: AppContent) => bytes(row.copiedBytes), 'number', 'copiedBytes'],
] as const;

function Storage({ app, history, rights }: { app: AppDetails; history?: AppHistory; rights: AppRights }) {
  const { contents, usage } = app;
  return (
    <>
      <Card title="What it stores" actions={storageOf(app)}>
        <Table
          rows={contents}
          rowKey={({ topic }) => topic}
          empty={<Empty title="The app has no topics" />}
          columns={[
            ['Topic', ({ topic }) => topicLink(app.name, topic, rights), 'fill', 'topic'],
            [
              'Share',
              (row) => (
                <Bar value={row.bytes / usage.storedBytes}>{count((100 * row.bytes) / (usage.storedBytes || 1))}%</Bar>
              ),
            ],
            ['Size', (row) => bytes(row.bytes), 'number', 'bytes'],
            ...PARTS.filter(([, , , field]) => contents.some((row) => row[field] > 0)),
            ['Partitions', ({ partitions }) => count(partitions), 'number', 'partitions'],
          ]}
        />
      </Card>
      {history && app.limits.storedBytesMax !== null && (
        <Chart title="Stored bytes" format={bytes} lines={{ Stored: history.storedBytes }} />
      )}
    </>
  );
}

const Charts = ({ producedBytes, consumedBytes, refusals }: AppHistory) => (
  <div class="grid">
    <Chart title="Bytes per second" format={bytes} lines={{ Produced: producedBytes, Consumed: consumedBytes }} />
    <Chart title="Refusals per second" format={compact} lines={{ Refused: refusals }} />
  </div>
);

function Limits({ usage, app }: { usage: UserUsage; app?: App }) {
  const quotas = usage.quotas ?? app?.limits;
  if (quotas === undefined)
    return <Empty title="The quotas are not available">They need describeConfigs on the cluster.</Empty>;
  return (
    <>
      <Card title="Quotas">
        <Facts
          of={[
            ['Produced', against(perSecond, usage.produced.bytesPerSecond, quotas.produceRate)],
            ['Consumed', against(perSecond, usage.consumed.bytesPerSecond, quotas.fetchRate)],
            [
              'Request time',
              quotas.requestPercentage === null ? 'No limit' : `Up to ${quotas.requestPercentage}% of a thread`,
            ],
          ]}
        />
      </Card>
      {app && (
        <Card title="Topics">
          <Facts
            of={[
              ['Partitions', partitionsOf(app)],
              ['Stored', storageOf(app)],
              ['May produce to', [`${app.name}.*`, ...app.grants.produce].join(', ')],
              ['May consume', [`${app.name}.*`, ...app.grants.consume].join(', ')],
            ]}
          />
        </Card>
      )}
    </>
  );
}

const Rate = ({ label, messagesPerSecond, bytesPerSecond }: UseRates & { label: string }) => (
  <Stat label={label} value={`${compact(messagesPerSecond)}/s`} note={perSecond(bytesPerSecond)} />
);

/** A sum that lacks a part is marked as a lower bound. */
function totalOf({ backlogs }: UserUsage, field: 'waiting' | 'retried' | 'deadLettered'): string {
  const total = count(backlogs.reduce((sum, backlog) => sum + (backlog[field] ?? 0), 0));
  return backlogs.some((backlog) => backlog[field] === null) ? `≥ ${total}` : total;
}

/** @param parent the list from which the page is reached. */
export const userPageIn = (parent: 'Apps' | 'Usage') =>
  function UserPage({ name, tab }: { name: string; tab: string }) {
    const url = path`/usage/${name}`;
    const list = `#/${parent.toLowerCase()}`;
    const { data: usage, error } = useApi<UserUsage>(url, 4_000);
    const described = useApi<AppDetails>(path`/apps/${name}`, 10_000);
    const isPlain = described.error?.status === 404;
    const app = isPlain ? undefined : described.data;
    const history = useApi<AppHistory>(app ? path`/apps/${name}/history` : null, 4_000).data;
    const refusals = useRefusals({ user: name });
    const rights = useAppRights();
    if (usage === undefined) return <Pending error={error} />;
    const base = list + path`/${name}`;
    return (
      <Page
        title={name}
        parent={[parent, list]}
        about={<>Last use: {lastUse(usage.lastAt)}</>}
        actions={
          app && (
            <>
              {stateOf(app)}
              {rights.administers && <CompleteApp {...app} />}
              {rights.administers && <ChangeLimits {...app} />}
            </>
          )
        }
        error={error ?? (isPlain && parent === 'Usage' ? undefined : described.error)}
      >
        <MissingNodes {...usage} />
        {app?.banned && (
          <div class="notice bad">
            <strong>The app's user is banned.</strong> Its clients cannot log in until the ban ends, or until an
            administrator runs <code>callboard ban remove {name} --type user</code>.
          </div>
        )}
        {app?.full && <FullNotice app={app} rights={rights} />}
        <RefusingNotice refusals={refusals} href={`${base}/refusals`} />
        <Stats>
          <Rate label="Produced" {...usage.produced} />
          <Rate label="Consumed" {...usage.consumed} />
          <Stat label="Backlog" value={totalOf(usage, 'waiting')} />
          <Stat label="Retried" value={totalOf(usage, 'retried')} note="in total" />
          <Stat label="Dead-lettered" value={totalOf(usage, 'deadLettered')} note="in total" />
          <Stat label="Connections" value={count(usage.connections)} />
        </Stats>
        <Tabs
          base={base}
          counts={{ Refusals: refusals?.total || undefined }}
          current={tab}
          panels={{
            Topics: (
              <>
                {app && history && <Charts {...history} />}
                <UseTable url={`${url}/topics`} of="topics" since={usage.since} />
              </>
            ),
            ...(app && { Storage: <Storage app={app} history={history} rights={rights} /> }),
            ...(app && { Totals: <Totals app={name} /> }),
            Refusals: <RefusalTable filter={{ user: name }} missing={refusals?.missing} />,
            Backlogs: <Backlogs {...usage} />,
            Connections: <Connections {...usage} />,
            Limits: <Limits usage={usage} app={app} />,
            ...(app && {
              Access: <AppAccess app={app} rights={rights} />,
              'Client settings': app.connections.map(({ protocol, settings }) => (
                <Card key={protocol} title={protocol}>
                  <Facts of={Object.entries(settings)} />
                </Card>
              )),
            }),
          }}
        />
      </Page>
    );
  };
