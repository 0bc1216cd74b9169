/** One connector: its state, its progress, its definition and its repairs. */

import type { TimeSeries } from '../../admin/monitoring/history.ts';
import type { GroupDescription } from '../../client/admin.ts';
import type { ConnectorStatus, SetAsideResult } from '../../model/components/connectors.ts';
import { dryRun, path, request, useApi } from '../api.ts';
import { Action, type Field, type Values } from '../components/action.tsx';
import { Chart } from '../components/chart.tsx';
import { Json } from '../components/json.tsx';
import { Card, Empty, Facts, Links, Page, Pending, Stat, Stats, Tabs } from '../components/layout.tsx';
import { Table } from '../components/table.tsx';
import { age, compact, count, time } from '../format.ts';
import { ConnectorTest } from './connector-test.tsx';
import { ConnectorState, PauseOrResume, Unresolved } from './connectors.tsx';
import { DeadLetters } from './dead-letters.tsx';
import { Offsets } from './groups.tsx';

type Side = { topic?: unknown };
type Definition = { from?: Side; to?: Side; where?: unknown; map?: unknown };

const textOf = (value: unknown): string => (typeof value === 'string' ? value : '');
/** Leaves out patterns and templates. */
const topicsOf = (side?: Side): string[] =>
  [side?.topic]
    .flat()
    .map(textOf)
    .filter((name) => /^[\w.-]+$/.test(name));

function Replay({ url, topics }: { url: string; topics: readonly string[] }) {
  const fields: Field[] = [
    { name: 'from', label: 'From', options: { begin: 'The beginning', time: 'A time' } },
    { name: 'time', label: 'Time', type: 'time', when: ({ from }) => from === 'time' },
    {
      name: 'topic',
      label: 'Topic',
      options: { '': 'All topics', ...Object.fromEntries(topics.map((topic) => [` ${topic}`, topic])) },
      when: () => topics.length > 1,
    },
  ];
  const bodyOf = ({ from, time = '', topic = '' }: Values) => ({
    from: from === 'time' ? Date.parse(time) : from,
    topic: topic.trim() || undefined,
  });
  return (
    <Action
      label="Replay"
      fields={fields}
      dryRun={async (values) =>
        Number.isNaN(bodyOf(values).from) ? null : dryRun('POST', `${url}/replay`, bodyOf(values))
      }
      run={(values) => request('POST', `${url}/replay`, bodyOf(values))}
    >
      The connector writes these messages to its target again.
    </Action>
  );
}

function setAsideText({ topic, partition, offset, error, outcome }: SetAsideResult, isDryRun: boolean): string {
  const place = `${topic}, partition ${partition}`;
  if (outcome === 'set aside') return `Offset ${offset} of ${place} is now a dead letter: ${error}`;
  if (outcome === 'not failing') return `${place} does not fail at the moment, so nothing was set aside.`;
  return isDryRun
    ? `${place} will be searched from offset ${offset}: ${error}`
    : `${place} is still blocked, and no single message is at fault: ${error}`;
}

function SetAside({ url }: { url: string }) {
  async function setAside(dryRun: boolean) {
    const { items } = await request<{ items: SetAsideResult[] }>('POST', `${url}/set-aside`, { dryRun });
    const lines = items.map((item) => setAsideText(item, dryRun));
    return lines.length > 0 ? lines : ['No message blocks this connector.'];
  }
  const show = (lines: unknown) => (
    <section class="impact">
      {(lines as string[]).map((line) => (
        <p key={line}>{line}</p>
      ))}
    </section>
  );
  return (
    <Action label="Set aside" preview={() => setAside(true).then(show)} run={() => setAside(false)} outcome={show}>
      Finds the message that blocks each failing partition and makes it a dead letter, so that the others can pass. This
      can take 25 seconds.
    </Action>
  );
}

function Rates({ url }: { url: string }) {
  const none = { times: [], values: [] };
  const { written = none, deadLetters = none } = useApi<Record<string, TimeSeries>>(`${url}/history`).data ?? {};
  return <Chart title="Messages per second" format={compact} lines={{ Written: written, Refused: deadLetters }} />;
}

const Nodes = ({ nodes }: ConnectorStatus) => (
  <Card>
    <Table
      rows={nodes}
      rowKey={({ node }) => node}
      columns={[
        ['Node', ({ node }) => node],
        ['State', ({ state }) => state],
        ['Partitions', ({ partitions }) => count(partitions), 'number'],
        ['Lag', ({ lag }) => count(lag), 'number'],
        ['Restarts', ({ restarts }) => count(restarts), 'number'],
        [
          'Last error',
          ({ lastError, lastErrorAt }) => (lastError ? `${time(lastErrorAt)}: ${lastError}` : '–'),
          'text',
        ],
      ]}
    />
  </Card>
);

function Definitions({ nodes }: ConnectorStatus) {
  const texts = [...new Set(nodes.map(({ definition }) => definition))].filter(Boolean);
  if (texts.length === 0) return <Empty title="No node has a valid definition" />;
  const idsOf = (text: string) => nodes.filter(({ definition }) => definition === text).map(({ node }) => node);
  return (
    <>
      <p class="muted">The definition is in each node's settings file, and is shown without its secrets.</p>
      {texts.map((text) => (
        <Card key={text} title={`On node ${idsOf(text).join(', ')}`}>
          <Json text={JSON.stringify(JSON.parse(text), null, 2)} />
        </Card>
      ))}
    </>
  );
}

export function ConnectorPage({ name, tab }: { name: string; tab: string }) {
  const url = path`/connectors/${name}`;
  const { data: status, error } = useApi<ConnectorStatus>(url);
  const readsTopics = status?.from.startsWith('topic') === true;
  const offsets = useApi<GroupDescription>(readsTopics ? path`/groups/${status.group}` : null, 4_000);
  if (status === undefined) return <Pending error={error} />;
  const { group, problems, stalledSince, lastError, lastErrorAt, unresolved } = status;
  const definition: Definition = JSON.parse(status.nodes.find((node) => node.definition)?.definition ?? '{}');
  const committed = offsets.data?.partitions.map(({ topic }) => topic).filter((one) => !one.startsWith(`${group}.`));
  const topics = [...new Set([...(readsTopics ? topicsOf(definition.from) : []), ...(committed ?? [])])];
  const written = status.to.startsWith('topic') ? topicsOf(definition.to) : [];
  const side = (text: string, names: string[]) =>
    names.length > 0 ? <Links to="topics" names={names} /> : text || '–';
  const actions = (
    <>
      {readsTopics && <SetAside url={url} />}
      {readsTopics && <Replay url={url} topics={topics} />}
      <PauseOrResume {...status} />
    </>
  );
  const progress = (
    <>
      <div class="grid">
        <Rates url={url} />
        <Card title="Details">
          <Facts
            of={[
              ['From', side(status.from, topics)],
              ['To', side(status.to, written)],
              ['Group', offsets.data ? <Links key="group" to="groups" names={[group]} /> : group],
              [
                'Since the nodes started',
                `${count(status.written)} written, ${count(status.filtered)} filtered out, ${count(status.deadLetters)} refused, ${count(status.missed)} missed`,
              ],
              ['Last error', lastError === '' ? 'None' : `${time(lastErrorAt)}: ${lastError}`],
            ]}
          />
        </Card>
      </div>
      {offsets.data && <Offsets {...offsets.data} />}
      {offsets.error?.status === 403 && <Pending error={offsets.error} />}
    </>
  );
  const rule = { where: textOf(definition.where), map: textOf(definition.map) };
  return (
    <Page title={name} parent={['Connectors', '#/connectors']} actions={actions} error={error}>
      {problems.length > 0 && (
        <ul class="notice bad problems" aria-label="Problems">
          {problems.map((problem) => (
            <li key={problem}>{problem}</li>
          ))}
        </ul>
      )}
      <Stats>
        <Stat label="State" value={<ConnectorState {...status} />} note={stalledSince && `for ${age(stalledSince)}`} />
        <Stat label="Lag" value={count(status.lag)} />
        <Stat label="Rate" value={`${compact(status.rate)}/s`} />
        <Stat label="Dead letters" value={<Unresolved {...status} />} note="unresolved" />
      </Stats>
      <Tabs
        base={`#${url}`}
        current={tab}
        panels={{
          Progress: progress,
          'Dead letters':
            unresolved === 0 ? <Empty title="No unresolved dead letters" /> : <DeadLetters name={group} />,
          Test: <ConnectorTest key={topics[0]} name={name} group={group} topics={topics} rule={rule} />,
          Definition: <Definitions {...status} />,
          Nodes: <Nodes {...status} />,
        }}
      />
    </Page>
  );
}
