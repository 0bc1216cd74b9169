/** Firing alerts, their rules and their history. */

import { showQuantity } from '../../model/units.ts';
import type { AlertEvent } from '../../services/admin/alerts/evaluator.ts';
import type { AlertRule, Measure } from '../../services/admin/alerts/rules.ts';
import { path, request, useApi } from '../api.ts';
import { Action, type Field, type Values } from '../components/action.tsx';
import { Badge, Card, Empty, Page, Tabs } from '../components/layout.tsx';
import { type Column, PagedTable, Table } from '../components/table.tsx';
import { duration, parseDuration, time } from '../format.ts';

type Rule = AlertRule & { builtIn: boolean };

const MEASURES: Readonly<Record<Measure, string>> = {
  lagMessages: 'Group lag in messages',
  lagSeconds: 'Group lag in seconds',
  queuePending: 'Pending messages of a queue',
  deadLetters: 'Unresolved dead letters of a topic',
  shardsOutOfMemory: 'Shards that lack memory',
  shardLoadPercent: 'Load of a shard in percent',
  diskUsedPercent: 'Disk use in percent',
  errorsPerMinute: 'Server errors per minute',
  underReplicatedPartitions: 'Under-replicated partitions',
  unavailablePartitions: 'Unavailable partitions',
  nodesDown: 'Nodes down',
  setAsideFiles: 'Files of set-aside records',
  connectorsFailing: 'Nodes on which a connector is failing',
  pluginsFailing: 'Nodes on which a plugin is down or stalled',
  certificatesExpiring: 'Certificates that expire within 14 days',
  clockSkewSeconds: 'Skew of a node’s clock in seconds',
  mirrorProblems: 'Problems of a mirror',
  backupAgeSeconds: 'Age of the last backup in seconds',
  mirrorLagSeconds: 'Mirror lag in seconds',
  nodeImpairments: 'Impaired nodes',
};

const fieldsOf = (rule?: Rule): Field[] => [
  { name: 'measure', label: 'Measure', options: MEASURES, initial: rule?.measure },
  { name: 'above', label: 'Fires above', type: 'number', initial: rule?.above },
  { name: 'lasting', label: 'For at least', initial: showQuantity('forMs', rule?.forMs ?? 60_000) },
  {
    name: 'subject',
    label: 'Applies to',
    initial: rule?.subject ?? '*',
    help: 'A group, a queue or node-1. A trailing * matches any ending.',
  },
  { name: 'severity', label: 'Severity', options: ['warning', 'critical'], initial: rule?.severity },
  { name: 'state', label: 'State', options: ['on', 'off'], initial: rule?.enabled === false ? 'off' : 'on' },
];

const save = ({ name = '', above, lasting, state, ...rest }: Values) =>
  request('PUT', path`/alerts/rules/${name}`, {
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
      <Action label="Edit" title={`Edit ${name}`} fields={fieldsOf(rule)} run={(values) => save({ ...values, name })} />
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
  ['Condition', ({ measure, above }) => `${MEASURES[measure]} > ${above.toLocaleString('en')}`],
  ['For', ({ forMs }) => duration(forMs), '', 'forMs'],
  ['Applies to', ({ subject }) => (subject === '*' ? 'All' : subject), '', 'subject'],
  ['Severity', (rule) => (rule.enabled ? severity(rule) : <Badge>off</Badge>)],
  ['', ruleActions, 'actions'],
];

const EVENTS: readonly Column<AlertEvent>[] = [
  ['Time', ({ at }) => time(at), '', 'at'],
  ['State', (event) => (event.state === 'cleared' ? <Badge tone="good">cleared</Badge> : severity(event))],
  ['Rule', ({ rule }) => <strong>{rule}</strong>, '', 'rule'],
  ['Details', ({ text }) => text.slice(text.indexOf(':') + 1), 'text'],
];

export function AlertsPage({ tab }: { tab: string }) {
  const firing = useApi<{ items: AlertEvent[] }>('/alerts?limit=500').data?.items;
  return (
    <Page
      title="Alerts"
      about="To be notified, set alerts.webhook or alerts.topic."
      actions={
        <Action
          label="Create rule"
          kind="primary"
          fields={[{ name: 'name', label: 'Name' }, ...fieldsOf()]}
          run={save}
        />
      }
    >
      {firing?.length === 0 && (
        <div class="notice good">
          <strong>No alerts are firing.</strong>
        </div>
      )}
      {firing?.[0] && (
        <Card title="Firing">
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
