/** Consumer groups, their lag and the offset reset. */

import type { TimeSeries } from '../../admin/monitoring/history.ts';
import type { GroupDescription, GroupMember, GroupPartition } from '../../client/admin.ts';
import type { GroupState, GroupSummary } from '../../model/groups/group.ts';
import { path, previewed, useApi, withQuery } from '../api.ts';
import { Action } from '../components/action.tsx';
import { Chart } from '../components/chart.tsx';
import { Dependents } from '../components/dependents.tsx';
import { Badge, Bar, Card, Empty, EmptyList, Links, Page, Pending, Stat, Stats, Tabs } from '../components/layout.tsx';
import { ResetOffsets } from '../components/reset-offsets.tsx';
import { type Column, PagedTable, Table } from '../components/table.tsx';
import { age, compact, count, duration, time } from '../format.ts';
import { BanMembers, BeforeMoving, precondition, SkipMessage } from './group-repairs.tsx';

type Owned = Pick<GroupDescription, 'owner' | 'isOwnerRemoved'>;

/** A plugin commits offsets without joining its group, which therefore has no members. */
function State({ owner, isOwnerRemoved, state }: Owned & { state: GroupState }) {
  if (state === 'empty' && isOwnerRemoved) return <Badge>removed</Badge>;
  if (state === 'empty' && owner !== undefined) return <Badge tone="accent">{owner.kind}</Badge>;
  return <Badge tone={state === 'stable' ? 'good' : state === 'empty' ? undefined : 'warn'}>{state}</Badge>;
}

export const GroupTable = ({ url }: { url: string }) => (
  <PagedTable<GroupSummary & Owned & { topics: string[]; lag: { messages: number; seconds: number } | null }>
    url={url}
    noun="groups"
    rowKey={({ group }) => group}
    empty={
      <EmptyList of="consumer groups" command="callboard sub orders --group billing">
        A group appears when a consumer joins it.
      </EmptyList>
    }
    columns={[
      ['Group', ({ group }) => <Links to="groups" names={[group]} />, '', 'group'],
      ['Lag', ({ lag }) => count(lag?.messages), 'number', 'lag.messages'],
      ['Behind by', ({ lag }) => duration(lag && lag.seconds * 1_000), 'number', 'lag.seconds'],
      ['Members', ({ members }) => count(members), 'number', 'members'],
      ['State', (summary) => <State {...summary} />, '', 'state'],
      ['Topics', ({ topics }) => <Links to="topics" names={topics} />],
    ]}
  />
);

export const GroupsPage = () => (
  <Page title="Consumer groups" about="Consumers that share a topic's partitions, and how far behind they are.">
    <GroupTable url="/groups" />
  </Page>
);

/** A busy group always has some lag, and needs no advice on skipping. */
const BEHIND_SECONDS = 10;

const lagOf = ({ lag }: GroupPartition) => (lag === 'unknown' ? undefined : lag);

function Consumer({ member }: { member: GroupMember | undefined }) {
  if (member === undefined) return <span class="muted">unassigned</span>;
  return (
    <>
      {member.client} <small class="block">{[member.user, member.host].filter(Boolean).join(' at ')}</small>
    </>
  );
}

/** The offset links to the message that the group reads next. */
function Committed({ topic, partition, committed, begin, end }: GroupPartition) {
  const at = Math.max(begin, committed);
  if (at >= end) return <>{count(committed)}</>;
  const href = `#${withQuery(path`/topics/${topic}`, { partition: `p${partition}`, start: 'offset', at })}`;
  return (
    <a href={href} title={committed < 0 ? 'Show the oldest message' : 'Show the message at this offset'}>
      {committed < 0 ? 'none' : count(committed)}
    </a>
  );
}

export function Offsets(group: GroupDescription) {
  const { partitions, members, owner } = group;
  const consumer: Column<GroupPartition> = [
    'Consumer',
    (row) => <Consumer member={members.find(({ member }) => member === row.member)} />,
    'id',
  ];
  const skip: Column<GroupPartition> = [
    '',
    (row) => Boolean(lagOf(row)?.messages) && <SkipMessage group={group} at={row} />,
    'actions',
  ];
  return (
    <Card>
      <Table
        rows={partitions}
        rowKey={({ topic, partition }) => `${topic}/${partition}`}
        empty={<Empty title="No committed offsets" />}
        columns={[
          ['Topic', ({ topic }) => <Links to="topics" names={[topic]} />, '', 'topic'],
          ['Partition', ({ partition }) => partition, '', 'partition'],
          ...(owner ? [] : [consumer]),
          [
            'Progress',
            ({ begin, end, committed }) => (
              <Bar value={committed >= end ? 1 : Math.max(0, committed - begin) / (end - begin)} />
            ),
          ],
          ['Committed', (row) => <Committed {...row} />, 'number', 'committed'],
          [
            'Last moved',
            ({ movedAt }) => (movedAt === undefined ? '–' : <span title={time(movedAt)}>{age(movedAt)} ago</span>),
            '',
            'movedAt',
          ],
          ['End offset', ({ end }) => count(end), 'number', 'end'],
          ['Lag', (row) => count(lagOf(row)?.messages), 'number', 'lag.messages'],
          ...(owner ? [] : [skip]),
        ]}
      />
    </Card>
  );
}

const Members = ({ group }: { group: GroupDescription }) => (
  <Card title="Members" actions={<BanMembers group={group} />}>
    <Table
      rows={group.members}
      rowKey={({ member }) => member}
      empty={<Empty title="No members">The group keeps its offsets while its consumers are stopped.</Empty>}
      columns={[
        ['Client', ({ client }) => client, 'text', 'client'],
        ['User', ({ user }) => user ?? '–', '', 'user'],
        ['Address', ({ host }) => host || '–', 'code', 'host'],
        ['Member id', ({ member }) => member, 'code', 'member'],
        ['Topics', ({ topics }) => <Links to="topics" names={topics} />],
        ['Partitions', ({ owned }) => count(owned.length), 'number', 'owned.length'],
      ]}
    />
  </Card>
);

export function GroupPage({ name, tab }: { name: string; tab: string }) {
  const url = path`/groups/${name}`;
  const { data: group, error } = useApi<GroupDescription & { lagHistory: TimeSeries }>(url);
  if (group === undefined) return <Pending error={error} />;
  const lags = group.partitions.flatMap((partition) => lagOf(partition) ?? []);
  const isKnown = lags.length > 0 && group.partitions.every(({ end }) => end >= 0);
  const actions = (
    <>
      <Action
        label="Delete group"
        kind="danger"
        confirm={name}
        {...previewed('DELETE', url, { after: () => location.assign('#/groups') })}
      >
        Its committed offsets are deleted permanently.
      </Action>
      <ResetOffsets url={url} partitions={group.partitions}>
        {precondition(group)}
      </ResetOffsets>
    </>
  );
  return (
    <Page title={name} parent={['Consumer groups', '#/groups']} actions={actions} error={error}>
      <Stats>
        <Stat label="Total lag" value={count(isKnown ? lags.reduce((sum, { messages }) => sum + messages, 0) : null)} />
        <Stat
          label="Behind by"
          value={duration(isKnown ? 1_000 * Math.max(...lags.map(({ seconds }) => seconds)) : null)}
        />
        <Stat label="Members" value={count(group.members.length)} />
        <Stat label="State" value={<State {...group} />} />
      </Stats>
      <BeforeMoving group={group} isBehind={lags.some(({ seconds }) => seconds >= BEHIND_SECONDS)} />
      <Tabs
        base={`#${url}`}
        current={tab}
        panels={{ Offsets: <Offsets {...group} />, Members: <Members group={group} /> }}
      />
      <Chart title="Lag" format={compact} lines={{ Messages: group.lagHistory }} />
      <Dependents url={url} />
    </Page>
  );
}
