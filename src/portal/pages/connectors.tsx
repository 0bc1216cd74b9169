/** The connectors of the cluster. */
import type { ConnectorStatus } from '../../model/connectors.ts';
import { path, request } from '../api.ts';
import { Action } from '../components/action.tsx';
import { Badge, Empty, Facts, Links, Page } from '../components/layout.tsx';
import { PagedTable } from '../components/table.tsx';
import { compact, count, time } from '../format.ts';

const TONES = {
  running: 'good',
  starting: 'warn',
  mismatched: 'warn',
  invalid: 'bad',
  retrying: 'bad',
  stalled: 'bad',
  paused: undefined,
} as const;
const ERROR_CHARS_SHOWN = 80;

function action({ name, state }: ConnectorStatus) {
  const label = state === 'paused' ? 'Resume' : 'Pause';
  return (
    <Action
      label={label}
      title={`${label} ${name}`}
      run={() => request('POST', path`/connectors/${name}/${label.toLowerCase()}`)}
    >
      This applies to every node. The connector continues where it stopped.
    </Action>
  );
}

function detail({ nodes, problems, lastError, lastErrorAt, deadLetterTopic, deadLetters, ...status }: ConnectorStatus) {
  const definitions = [...new Set(nodes.map(({ definition }) => definition))].filter((json) => json !== '');
  return (
    <Facts
      of={[
        ['Problems', problems.join('; ') || 'None'],
        ...(status.stalledSince === undefined ? [] : [['No progress since', time(status.stalledSince)] as const]),
        ['Last error', lastError === '' ? 'None' : `${time(lastErrorAt)}: ${lastError}`],
        [
          'Messages',
          `${count(status.written)} written, ${count(status.filtered)} filtered out, ${count(deadLetters)} dead letters, ${count(status.missed)} missed`,
        ],
        [
          'Dead-letter topic',
          deadLetters > 0 ? <Links key="topic" to="topics" names={[deadLetterTopic]} /> : deadLetterTopic,
        ],
        ['Nodes', nodes.map(({ node, state, partitions }) => `${node}: ${state}, reads ${partitions}`).join('; ')],
        ['Definition', definitions.map((json) => <pre key={json}>{JSON.stringify(JSON.parse(json), null, 2)}</pre>)],
      ]}
    />
  );
}

export const ConnectorsPage = () => (
  <Page title="Connectors" about="Rules and bridges that move messages between topics and other systems.">
    <PagedTable<ConnectorStatus>
      url="/connectors"
      noun="connectors"
      rowKey={({ name }) => name}
      empty={
        <Empty title="No connectors are defined">
          Add them under <code>connectors:</code> in each node's settings file. They start without a restart.
        </Empty>
      }
      detail={detail}
      columns={[
        ['Name', ({ name }) => <strong>{name}</strong>, '', 'name'],
        ['State', ({ state }) => <Badge tone={TONES[state]}>{state}</Badge>, '', 'state'],
        ['From', ({ from }) => from || '–', 'code'],
        ['To', ({ to }) => to || '–', 'code'],
        ['Lag', ({ lag }) => count(lag), 'number', 'lag'],
        ['Rate', ({ rate }) => `${compact(rate)}/s`, 'number', 'rate'],
        [
          'Last error',
          ({ lastError: text, lastErrorAt }) =>
            text === ''
              ? '–'
              : `${time(lastErrorAt)}: ${text.slice(0, ERROR_CHARS_SHOWN)}${text.length > ERROR_CHARS_SHOWN ? '…' : ''}`,
          'text',
        ],
        ['', action, 'actions'],
      ]}
    />
  </Page>
);
