/** The plugins of every node. */
import type { PluginStatus } from '../../model/components/plugins.ts';
import { path, request } from '../api.ts';
import { Action } from '../components/action.tsx';
import { ActorLookup } from '../components/actor-lookup.tsx';
import { Badge, Empty, Facts, Page } from '../components/layout.tsx';
import { PagedTable } from '../components/table.tsx';
import { bytes, time } from '../format.ts';

const TONES = {
  running: 'good',
  stalled: 'bad',
  waiting: 'warn',
  starting: 'warn',
  restarting: 'bad',
  stopped: 'bad',
  disabled: undefined,
} as const;

const lines = (topics: readonly string[]) =>
  topics.length > 0 ? topics.map((topic) => <div key={topic}>{topic}</div>) : '–';

const actions = ({ name, state }: PluginStatus) =>
  (state === 'disabled' ? ['Enable'] : ['Reload', 'Disable']).map((label) => (
    <Action
      key={label}
      label={label}
      title={`${label} ${name}`}
      kind={label === 'Disable' ? 'danger' : undefined}
      run={() => request('POST', path`/plugins/${name}/${label.toLowerCase()}`)}
    >
      This applies to every node.
    </Action>
  ));

export const PluginsPage = () => (
  <Page title="Plugins" about="Supervised processes that check, change or consume messages.">
    <PagedTable<PluginStatus>
      url="/plugins"
      noun="plugins"
      rowKey={({ name, node }) => `${node}/${name}`}
      empty={
        <Empty title="No plugins are loaded">
          Name them in the node's settings, or run <code>callboard plugin add</code>.
        </Empty>
      }
      detail={({ file, onFailure, lastError, added, partitions = 0, stalled = [], stalledSince, version, waiting }) => (
        <Facts
          of={[
            ['File', added ? `${file}, added from plugin.folder` : file],
            ['Partitions it reads', String(partitions)],
            ...(version === undefined ? [] : [['Version of its actors', String(version)] as const]),
            ...(waiting === undefined ? [] : [['Waiting', waiting] as const]),
            ['Stalled', stalled.join('; ') || 'None'],
            ...(stalledSince === undefined ? [] : [['Stalled since', time(stalledSince)] as const]),
            ['While it is down', onFailure === 'open' ? 'Messages pass' : 'Messages are refused'],
            ['Last error', lastError || 'None'],
          ]}
        />
      )}
      columns={[
        ['Name', ({ name }) => <strong>{name}</strong>, '', 'name'],
        ['State', ({ state }) => <Badge tone={TONES[state]}>{state}</Badge>, '', 'state'],
        ['Intercepts', ({ intercepts }) => lines(intercepts), 'code'],
        ['Consumes', ({ consumes }) => lines(consumes), 'code'],
        ['Node', ({ node }) => node, 'number', 'node'],
        ['Digest', ({ digest }) => digest ?? '–', 'code'],
        ['Restarts', ({ restarts }) => restarts, 'number', 'restarts'],
        ['Memory', ({ memoryBytes }) => bytes(memoryBytes), 'number', 'memoryBytes'],
        ['', actions, 'actions'],
      ]}
    />
    <ActorLookup />
  </Page>
);
