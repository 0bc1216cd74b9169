/** Firing alerts, their rules and their history. */

import type { AlertRule, Measure } from '../../admin/alerts/rules.ts';
import type { ListedAlert } from '../../admin/routes/alerts.ts';
import type { ManualSection } from '../../model/manual/manual.ts';
import { showQuantity } from '../../model/units.ts';
import { createNew, editSeen, path, request, useApi, withQuery } from '../api.ts';
import { Action, type Field, type Values } from '../components/action.tsx';
import { Badge, Card, Empty, Page, Tabs } from '../components/layout.tsx';
import { ManualLink } from '../components/manual.tsx';
import { type Column, PagedTable, Table } from '../components/table.tsx';
import { duration, parseDuration, time } from '../format.ts';
import { hrefOf } from './amqp-object.tsx';
import { BUSIEST_CLIENTS } from './clients.tsx';

type Rule = AlertRule & { builtIn: boolean; version: string };

const groupPage = (group: string): string => path`#/groups/${group}`;
const connectorPage = (name: string): string => path`#/connectors/${name}`;
const clusterPage = (): string => '#/cluster';
/** The subject may go on after a slash, with a topic, a cause or a limit. */
const firstOf = (subject: string): string => subject.split('/')[0] as string;
const mirrorPage = (subject: string): string => path`#/mirrors/${firstOf(subject)}`;
const searchIn = (list: string) => (search: string) => withQuery(`#/${list}`, { search });

/** The queues of a protocol have its name as a prefix, and those of AMQP may then name their virtual host. */
function queuePage(subject: string): string {
  if (subject.startsWith('mqtt:')) return '#/clients/mqtt-sessions';
  const [, vhost = '/', name] = /^amqp:(?:\/([^/]+)\/)?(.*)$/s.exec(subject) ?? [];
  return name === undefined ? path`#/queues/${subject}` : hrefOf('queue', decodeURIComponent(vhost), name);
}

const deadLettersPage = (topic: string): string =>
  topic.endsWith('.dlq') ? path`#/dead-letters/${topic.slice(0, -'.dlq'.length)}` : searchIn('dead-letters')(topic);

function discardingPage(subject: string): string {
  const name = subject.slice(subject.indexOf('/') + 1);
  return firstOf(subject) === 'topic' ? path`#/topics/${name}` : queuePage(name);
}

const appLimitPage = (subject: string): string =>
  path`#/apps/${firstOf(subject)}/${subject.endsWith('Rate') ? 'limits' : 'storage'}`;

/** The page is the one that shows an alert's subject. */
const MEASURES: Readonly<Record<Measure, readonly [label: string, page?: (subject: string) => string]>> = {
  lagMessages: ['Group lag in messages', groupPage],
  lagSeconds: ['Group lag in seconds', groupPage],
  queuePending: ['Pending messages of a queue', queuePage],
  deadLetters: ['Unresolved dead letters of a topic', deadLettersPage],
  parkedMessages: ['Parked messages of a queue', queuePage],
  discardedMessages: ['Unfinished messages that a limit has discarded', discardingPage],
  appLimitPercent: ['Use of an app’s limit in percent', appLimitPage],
  appsFull: ['Apps at their storage limit', appLimitPage],
  appRefusalsPerMinute: ['Refusals of an app per minute', (app) => path`#/apps/${app}/refusals`],
  shardsOutOfMemory: ['Shards that lack memory', () => '#/overview/refusals'],
  shardLoadPercent: ['Load of a shard in percent', () => BUSIEST_CLIENTS],
  diskUsedPercent: ['Disk use in percent', () => '#/topics?sort=-bytes'],
  errorsPerMinute: ['Server errors per minute', () => '#/overview/refusals'],
  underReplicatedPartitions: ['Under-replicated partitions', clusterPage],
  unavailablePartitions: ['Unavailable partitions', clusterPage],
  nodesDown: ['Nodes down', clusterPage],
  setAsideFiles: ['Files of set-aside records', clusterPage],
  connectorsFailing: ['Nodes on which a connector is failing', connectorPage],
  stuckActors: ['Keyed actors of a plugin that keep failing', searchIn('plugins')],
  pluginsFailing: ['Nodes on which a plugin is down or stalled', searchIn('plugins')],
  certificatesExpiring: [
    'Certificates that expire within 14 days',
    (subject) => searchIn('settings')(subject.replace(/.*\//, '')),
  ],
  undosGivenUp: ['Actions whose undo was given up early'],
  storeFailingSeconds: ['Seconds for which the remote store has been failing'],
  diskWriteMs: ['Duration of a durable write in ms', clusterPage],
  clockSkewSeconds: ['Skew of a node’s clock in seconds', clusterPage],
  mirrorProblems: ['Problems of a mirror', mirrorPage],
  backupAgeSeconds: ['Age of the last backup in seconds'],
  mirrorLagSeconds: ['Mirror lag in seconds', mirrorPage],
  nodeImpairments: ['Impaired nodes', clusterPage],
};
const LABELS = Object.fromEntries(Object.entries(MEASURES).map(([measure, [label]]) => [measure, label]));

function subjectOf({ measure, subject }: ListedAlert) {
  const href = measure && MEASURES[measure]?.[1]?.(subject);
  return href ? (
    <span class="links">
      <a href={href} title={subject}>
        {subject}
      </a>
    </span>
  ) : (
    subject
  );
}

const fieldsOf = (rule?: Rule): Field[] => [
  { name: 'measure', label: 'Measure', options: LABELS, initial: rule?.measure },
  { name: 'above', label: 'Fires above', type: 'number', initial: rule?.above },
  { name: 'lasting', label: 'For at least', type: 'duration', initial: showQuantity('forMs', rule?.forMs ?? 60_000) },
  {
    name: 'subject',
    label: 'Applies to',
    initial: rule?.subject ?? '*',
    help: 'A group, a queue, an app or node-1. A trailing * matches any ending.',
  },
  { name: 'severity', label: 'Severity', options: ['warning', 'critical'], initial: rule?.severity },
  { name: 'state', label: 'State', options: ['on', 'off'], initial: rule?.enabled === false ? 'off' : 'on' },
];

const ruleOf = ({ above, lasting, state, ...rest }: Values) => ({
  ...rest,
  above: Number(above),
  forMs: parseDuration(lasting),
  enabled: state === 'on',
});

const severity = (of: Pick<Rule, 'severity'>) => (
  <Badge tone={of.severity === 'critical' ? 'bad' : 'warn'}>{of.severity}</Badge>
);

function ruleActions(rule: Rule) {
  const { name, builtIn } = rule;
  const label = builtIn ? 'Reset' : 'Delete';
  return (
    <>
      <Action
        label="Edit"
        title={`Edit ${name}`}
        fields={fieldsOf(rule)}
        run={(values) => editSeen('PUT', path`/alerts/rules/${name}`, ruleOf(values), rule.version)}
      />
      <Action
        label={label}
        title={`${label} ${name}`}
        kind={builtIn ? undefined : 'danger'}
        run={() => request('DELETE', path`/alerts/rules/${name}`)}
      >
        {builtIn ? 'The rule returns to its default.' : 'Its firing alerts are cleared.'}
      </Action>
    </>
  );
}

const RULES: readonly Column<Rule>[] = [
  ['Rule', ({ name }) => <strong>{name}</strong>, '', 'name'],
  ['Condition', ({ measure, above }) => `${LABELS[measure]} > ${above.toLocaleString('en')}`],
  ['For', ({ forMs }) => duration(forMs), '', 'forMs'],
  ['Applies to', ({ subject }) => (subject === '*' ? 'All' : subject), '', 'subject'],
  ['Severity', (rule) => (rule.enabled ? severity(rule) : <Badge>off</Badge>)],
  ['', ruleActions, 'actions'],
];

/** An event's text has the form `RULE STATE: SUBJECT has VALUE UNIT (threshold N)`, with the value of that time. */
function detailsOf({ text, subject, valueNow }: ListedAlert): string {
  const details = text.slice(text.indexOf(':') + 2);
  const [, value, rest] = /^ has (\S+) (.*)$/s.exec(details.slice(subject.length)) ?? [];
  if (value === undefined || !details.startsWith(subject)) return details;
  if (typeof valueNow !== 'number') return `Had ${value} ${rest}`;
  return `Has ${Number(valueNow.toFixed(1))} ${rest}. It had ${value} when the alert fired.`;
}

const EVENTS: readonly Column<ListedAlert>[] = [
  ['Time', ({ at }) => time(at), '', 'at'],
  ['State', (event) => (event.state === 'cleared' ? <Badge tone="good">cleared</Badge> : severity(event))],
  ['Rule', ({ rule }) => <strong>{rule}</strong>, '', 'rule'],
  ['Subject', subjectOf, '', 'subject'],
  ['Details', detailsOf, 'text'],
  ['Manual', ({ manual }) => <ManualLink to={manual as ManualSection}>What to do</ManualLink>],
];

export function AlertsPage({ tab }: { tab: string }) {
  const { items: firing, more } =
    useApi<{ items: ListedAlert[]; more: boolean }>('/alerts?limit=500&measured=true').data ?? {};
  return (
    <Page
      title="Alerts"
      about="The settings alerts.webhook and alerts.topic say where notifications go."
      actions={
        <Action
          label="Create rule"
          kind="primary"
          fields={[{ name: 'name', label: 'Name' }, ...fieldsOf()]}
          run={({ name = '', ...values }) => createNew('PUT', path`/alerts/rules/${name}`, ruleOf(values))}
        />
      }
    >
      {firing?.length === 0 && (
        <div class="notice good">
          <strong>No alerts are firing.</strong>
        </div>
      )}
      {firing?.[0] && (
        <Card title={more ? `At least ${firing.length} firing; further alerts are left out` : 'Firing'}>
          <Table rows={firing} rowKey={({ id }) => id} columns={EVENTS} />
        </Card>
      )}
      <Tabs
        base="#/alerts"
        current={tab}
        panels={{
          Rules: <PagedTable url="/alerts/rules" noun="rules" rowKey={({ name }) => name} columns={RULES} />,
          History: (
            <PagedTable
              url="/alerts/events"
              noun="events"
              rowKey={({ id }) => id}
              columns={EVENTS}
              empty={<Empty title="No alert has fired yet" />}
            />
          ),
        }}
      />
    </Page>
  );
}
