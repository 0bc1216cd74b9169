/** The connectors of the cluster. */
import type { ConnectorStatus } from '../../model/components/connectors.ts';
import { path, request } from '../api.ts';
import { Action } from '../components/action.tsx';
import { Badge, Empty, Links, Page } from '../components/layout.tsx';
import { PagedTable } from '../components/table.tsx';
import { age, compact, count } from '../format.ts';

const TONES = {
  running: 'good',
  starting: 'warn',
  mismatched: 'warn',
  invalid: 'bad',
  retrying: 'bad',
  stalled: 'bad',
  paused: undefined,
} as const;

/** A connector keeps running while its target refuses messages, but it is not healthy until they are resolved. */
export function ConnectorState({ state, unresolved, written, deadLetters }: ConnectorStatus) {
  if (state !== 'running' || !unresolved) return <Badge tone={TONES[state]}>{state}</Badge>;
  return written === 0 && deadLetters > 0 ? (
    <Badge tone="bad">refusing all</Badge>
  ) : (
    <Badge tone="warn">has dead letters</Badge>
  );
}

export const Unresolved = ({ group, unresolved }: ConnectorStatus) =>
  unresolved ? <a href={`#${path`/dead-letters/${group}`}`}>{count(unresolved)}</a> : <span>{count(unresolved)}</span>;

export function PauseOrResume({ name, state }: ConnectorStatus) {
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

/** An earlier error would pass for the cause of the dead letters, so it is shown only without them. */
function problemOf({ problems: [problem], unresolved, lastError, lastErrorAt }: ConnectorStatus) {
  if (problem !== undefined) return <span title={problem}>{problem}</span>;
  if (unresolved || lastError === '') return '–';
  return (
    <span class="muted" title={lastError}>
      {age(lastErrorAt)} ago: {lastError}
    </span>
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
      columns={[
        ['Name', ({ name }) => <Links to="connectors" names={[name]} />, '', 'name'],
        ['State', (status) => <ConnectorState {...status} />, '', 'state'],
        ['From', ({ from }) => <span title={from}>{from || '–'}</span>, 'id'],
        ['To', ({ to }) => <span title={to}>{to || '–'}</span>, 'id'],
        ['Lag', ({ lag }) => count(lag), 'number', 'lag'],
        ['Rate', ({ rate }) => `${compact(rate)}/s`, 'number', 'rate'],
        ['Dead letters', (status) => <Unresolved {...status} />, 'number', 'unresolved'],
        ['Problem', problemOf, 'reason'],
        ['', (status) => <PauseOrResume {...status} />, 'actions'],
      ]}
    />
  </Page>
);
