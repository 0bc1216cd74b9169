/** The live supervision tree: nodes, shards, actor kinds, actors and their children. */

import { useState } from 'preact/hooks';
import type { ActorStatus, NodeTree, ShardTree } from '../../requests/calls/cluster.ts';
import { useApi } from '../api.ts';
import { Icon } from '../components/icon.tsx';
import { Badge, Bar, Card, Page, Pending, Stat, Stats } from '../components/layout.tsx';
import { Search } from '../components/table.tsx';
import { count, plural } from '../format.ts';
import { useUrlState } from '../url-state.ts';

interface Branch extends Partial<ActorStatus> {
  readonly name: string;
  readonly note?: string;
  readonly children: readonly Branch[];
}

const sumOf = (field: 'mailbox' | 'crashes', branches: readonly Branch[]): number =>
  branches.reduce((sum, branch) => sum + (branch[field] ?? 0) + sumOf(field, branch.children), 0);
const actorCount = (shards: readonly ShardTree[]): number =>
  shards.flatMap(({ kinds }) => kinds).reduce((sum, kind) => sum + kind.count, 0);
const byName = (a: Branch, b: Branch): number => a.name.localeCompare(b.name, 'en', { numeric: true });

function shardBranch(tree: ShardTree, search: string): Branch {
  const actors = tree.actors.filter(({ name }) => name.includes(search));
  const names = new Set(actors.map(({ name }) => name));
  const branchesOf = (matches: (actor: ActorStatus) => boolean): Branch[] =>
    actors
      .filter(matches)
      .map((actor) => ({ ...actor, children: branchesOf(({ parent }) => parent === actor.name) }))
      .sort(byName);
  const kinds = tree.kinds.flatMap(({ kind, count: total }): Branch[] => {
    const children = branchesOf(({ name, parent }) => name.split('/')[0] === kind && !names.has(parent));
    const note = plural(total, 'actor') + (children.length < total ? `, ${children.length} shown` : '');
    const state = children.find((child) => child.state !== 'running')?.state ?? 'running';
    return children.length > 1 ? [{ name: kind, note, state, directive: children[0]?.directive, children }] : children;
  });
  const load = tree.loadPercent === undefined ? '' : `, ${tree.loadPercent}% load`;
  return {
    name: `Shard ${tree.shard}`,
    note: tree.fault?.message ?? plural(actorCount([tree]), 'actor') + load,
    state: tree.fault && 'unreachable',
    children: kinds.sort(byName),
  };
}

function BranchRows({ branch, depth, openDepth }: { branch: Branch; depth: number; openDepth: number }) {
  const [chosen, setOpen] = useState<boolean>();
  const open = chosen ?? depth < openDepth;
  const { name, note, state, directive, children } = branch;
  const [mailbox, crashes] = [sumOf('mailbox', [branch]), sumOf('crashes', [branch])];
  return (
    <>
      <tr>
        <td class="branch">
          {Array.from({ length: depth }, (_, level) => (
            <i key={level} />
          ))}
          {children.length > 0 ? (
            <button type="button" class="quiet" aria-expanded={open} onClick={() => setOpen(!open)}>
              <Icon name="chevron" />
              <strong>{name}</strong>
            </button>
          ) : (
            <code>{name}</code>
          )}
          <span class="muted">{note}</span>
        </td>
        <td>{state && <Badge tone={state === 'running' ? 'good' : 'warn'}>{state}</Badge>}</td>
        <td>{directive}</td>
        <td>
          <Bar value={Math.log10(1 + mailbox) / 4} tone={mailbox > 500 ? 'warn' : 'accent'}>
            {count(mailbox)}
          </Bar>
        </td>
        <td class="number">{crashes > 0 ? <Badge tone="bad">{crashes}</Badge> : 0}</td>
      </tr>
      {open &&
        children.map((child) => <BranchRows key={child.name} branch={child} depth={depth + 1} openDepth={openDepth} />)}
    </>
  );
}

export function ActorsPage() {
  const { data, error } = useApi<{ nodes: NodeTree[] }>('/cluster/tree');
  const [search] = useUrlState('search');
  if (data === undefined) return <Pending error={error} />;
  const shards = data.nodes.flatMap((node) => node.shards);
  const listed = shards.flatMap(({ actors }) => actors).length;
  const roots = data.nodes.map((node) => ({
    name: `Node ${node.node}`,
    note: node.name,
    children: node.shards.map((shard) => shardBranch(shard, search)),
  }));
  return (
    <Page
      title="Supervision tree"
      about="The broker's actors as they run. A supervisor restarts an actor that crashes."
      error={error}
    >
      <Stats>
        <Stat label="Actors" value={count(actorCount(shards))} />
        <Stat label="Shards" value={count(shards.length)} />
        <Stat
          label="Busiest shard"
          value={`${Math.max(0, ...shards.map(({ loadPercent = 0 }) => loadPercent))}% load`}
        />
        <Stat label="Messages in mailboxes" value={count(sumOf('mailbox', roots))} />
        <Stat label="Recent restarts" value={count(sumOf('crashes', roots))} />
      </Stats>
      <Card>
        <div class="toolbar">
          <Search label="Search actors" />
          <span class="muted grow">
            The search covers {count(listed)} of {count(actorCount(shards))} actors
          </span>
        </div>
        <div class="scroll">
          <table class="tree">
            <thead>
              <tr>
                <th>Actor</th>
                <th>State</th>
                <th>After a crash</th>
                <th>Mailbox</th>
                <th class="number">Recent restarts</th>
              </tr>
            </thead>
            <tbody>
              {roots.map((root, index) => (
                <BranchRows
                  key={root.name}
                  branch={root}
                  depth={0}
                  openDepth={search ? Infinity : index === 0 ? 2 : 1}
                />
              ))}
            </tbody>
          </table>
        </div>
      </Card>
    </Page>
  );
}
