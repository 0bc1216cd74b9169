/** Gets a stuck group going again: keeps its members out for a while, and skips the message at which it has stopped. */
import { useRef } from 'preact/hooks';
import type { MessagePage } from '../../admin/routes/messages.ts';
import type { GroupDescription, GroupPartition } from '../../client/admin.ts';
import { path, request, withQuery } from '../api.ts';
import { useCaller } from '../caller.ts';
import { Action, type Field } from '../components/action.tsx';
import { addBan, LASTING } from '../components/ban.ts';
import { Links } from '../components/layout.tsx';
import { count, plural } from '../format.ts';
import { VALUE_COLUMN } from '../messages/content.tsx';

type Props = { group: GroupDescription };
type Reset = { partitions: { from: number }[] };

/** What must happen before the group's offsets can be changed. */
export function precondition({ owner, members }: GroupDescription): string {
  if (owner?.kind === 'connector') return `Pause connector ${owner.name} first, or use Replay on its page.`;
  if (owner !== undefined) return `Disable plugin ${owner.name} first.`;
  return members.length === 0
    ? 'The group has no members, so its offsets can be changed.'
    : `The group has ${plural(members.length, 'member')}, and its offsets can be changed only while it has none.`;
}

export function BanMembers({ group: { members } }: Props) {
  const caller = useCaller();
  // A ban of the operator's own user would end this session too.
  const users = [...new Set(members.flatMap(({ user }) => (user && user !== caller.user ? user : [])))];
  if (!caller.secured || !caller.administers || users.length === 0) return null;
  const fields: Field[] = [
    { name: 'name', label: 'User', options: users },
    { ...LASTING, initial: '5m', optional: false, help: 'To end it sooner, lift the ban under Users and rights.' },
  ];
  return (
    <Action label="Ban their user" kind="danger" fields={fields} run={addBan}>
      All connections of the user are closed, also those that produce or read for other groups. A member leaves the
      group when its session times out, usually within a minute. Some clients stop when they are refused, and must be
      restarted.
    </Action>
  );
}

export function BeforeMoving({ group, isBehind }: Props & { isBehind: boolean }) {
  const { owner, isOwnerRemoved, members } = group;
  if (owner?.kind === 'connector')
    return (
      <p class="notice accent">
        <span>
          These are the offsets of connector <Links to="connectors" names={[owner.name]} />. Its page can replay
          messages, or set aside one that blocks it.
        </span>
      </p>
    );
  if (isOwnerRemoved && members.length === 0)
    return (
      <p class="notice accent">
        The plugin or connector of this group has been removed. Its lag is not part of the overview or of alerts.
      </p>
    );
  if (members.length === 0 || !isBehind) return null;
  return (
    <div class="notice accent with-action">
      <span class="grow">{precondition(group)} To skip a message or to reset, stop its consumers first.</span>
      <BanMembers group={group} />
    </div>
  );
}

export function SkipMessage({ group, at: { topic, partition } }: Props & { at: GroupPartition }) {
  const url = path`/groups/${group.group}/reset`;
  const reset = (to: object, dryRun: boolean) =>
    request<Reset>('POST', url, { topic, partitions: [partition], ...to, dryRun });
  /** The committed offset may be that of a transaction marker, or of a message that compaction has removed. */
  async function nextMessage() {
    const query = { partition, group: group.group, limit: 1, peek: true };
    const { items } = await request<MessagePage>('GET', withQuery(path`/topics/${topic}/messages`, query));
    if (items[0] === undefined) throw new Error('The group has read all messages of this partition.');
    return items[0];
  }
  const shown = useRef(-1);
  async function preview() {
    if (group.members.length > 0)
      throw new Error(`${precondition(group)} Stop its consumers, or ban their user under Members.`);
    const message = await nextMessage();
    await reset({ to: 'offset', value: message.offset + 1 }, true);
    shown.current = message.offset;
    return (
      <section class="impact">
        <p>The group will not get the message at offset {count(message.offset)}:</p>
        <code>{VALUE_COLUMN[1](message)}</code>
      </section>
    );
  }
  async function skip(): Promise<string> {
    const { offset } = await nextMessage();
    if (offset !== shown.current) throw new Error(`The group has moved to offset ${offset}, so nothing was skipped.`);
    await reset({ to: 'offset', value: offset + 1 }, false);
    return `Skipped offset ${count(offset)} of partition ${partition}`;
  }
  return (
    <Action
      label="Skip message"
      title={`Skip one message of ${topic}, partition ${partition}`}
      preview={preview}
      run={skip}
    >
      The message stays in its topic. {precondition(group)}
    </Action>
  );
}
