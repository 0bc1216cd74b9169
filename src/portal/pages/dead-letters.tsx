/** The messages that a queue or group gave up on. */
import type { DeadLetterJson } from '../../services/admin/routes/dead-letters.ts';
import { dryRun, path, request } from '../api.ts';
import { Action, type Field, type Values } from '../components/action.tsx';
import { Badge, Empty, EmptyList, Links, Page } from '../components/layout.tsx';
import { PagedTable } from '../components/table.tsx';
import { count, optionalNumber, plural, time } from '../format.ts';
import { CONTENT_COLUMNS, download, MessageDetail } from '../messages/content.tsx';

const TARGET: Field = {
  name: 'to',
  label: 'To topic',
  optional: true,
  help: "By default only this queue's or group's native consumers receive them.",
};
const RATE: Field = { name: 'rate', label: 'Messages per second', type: 'number', optional: true };

export function DeadLetters({ name }: { name: string }) {
  const url = path`/dead-letters/${name}`;
  const resolving = (action: 'redrive' | 'discard', selection: object) => {
    const bodyOf = ({ to, rate }: Values) => ({
      ...selection,
      to: to || undefined,
      messagesPerSecond: optionalNumber(rate),
    });
    return {
      dryRun: (values: Values) => dryRun('POST', `${url}/${action}`, bodyOf(values)),
      async run(values: Values) {
        const done = await request<{ count: number }>('POST', `${url}/${action}`, bodyOf(values));
        return `${plural(done.count, 'message')} ${action === 'redrive' ? 'redriven' : 'discarded'}`;
      },
    };
  };
  const tools = (items: readonly DeadLetterJson[], search: string) =>
    items.length > 0 && (
      <>
        <button type="button" onClick={() => download(`${name}-dead-letters`, items)}>
          Download
        </button>
        <Action
          label={search ? 'Discard matches' : 'Discard all'}
          kind="danger"
          confirm={name}
          {...resolving('discard', { search })}
        >
          They can no longer be redriven.
        </Action>
        <Action
          label={search ? 'Redrive matches' : 'Redrive all'}
          kind="primary"
          fields={[TARGET, RATE]}
          {...resolving('redrive', { search })}
        >
          They are delivered again.
        </Action>
      </>
    );
  const actions = ({ id }: DeadLetterJson) => (
    <>
      <Action label="Redrive" fields={[TARGET]} {...resolving('redrive', { ids: [id] })} />
      <Action label="Discard" kind="danger" {...resolving('discard', { ids: [id] })}>
        The message can no longer be redriven.
      </Action>
    </>
  );
  return (
    <PagedTable<DeadLetterJson>
      url={url}
      noun="dead letters"
      rowKey={({ id }) => id}
      toolsFor={tools}
      detail={(letter) => <MessageDetail message={letter} />}
      empty={<Empty title="No unresolved dead letters" />}
      columns={[
        ['Time', ({ timestamp }) => time(timestamp)],
        [
          'Reason',
          ({ reason, error }) => (
            <>
              <Badge tone="bad">{reason}</Badge> {error.slice(0, 40)}
            </>
          ),
        ],
        ['Attempts', ({ deliveries }) => deliveries, 'number'],
        ...CONTENT_COLUMNS,
        ['', actions, 'actions'],
      ]}
    />
  );
}

export const DeadLettersOfPage = ({ name }: { name: string }) => (
  <Page title={name} parent={['Dead letters', '#/dead-letters']}>
    <DeadLetters name={name} />
  </Page>
);

export const DeadLettersPage = () => (
  <Page title="Dead letters" about="Messages that a queue or group gave up on. Choose one to inspect and redrive them.">
    <PagedTable<{ name: string; topic: string; unresolved: number | null }>
      url="/dead-letters"
      noun="queues and groups"
      rowKey={({ name }) => name}
      empty={
        <EmptyList of="dead letters">A message arrives here when it is rejected or has used up its retries.</EmptyList>
      }
      columns={[
        ['Queue or group', ({ name }) => <Links to="dead-letters" names={[name]} />, '', 'name'],
        ['Unresolved', ({ unresolved }) => count(unresolved), 'number', 'unresolved'],
        ['Dead-letter topic', ({ topic }) => topic, 'code', 'topic'],
      ]}
    />
  </Page>
);
