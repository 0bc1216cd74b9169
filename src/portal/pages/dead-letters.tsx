/** The messages that a queue or group gave up on, by their cause. */
import { useState } from 'preact/hooks';
import type { DeadLetterJson } from '../../admin/routes/dead-letters.ts';
import type { DeadLetterCause, DeadLetterCauses } from '../../client/queue/dead-letters.ts';
import { dryRun, path, request, useApi, withQuery } from '../api.ts';
import { Action, type Field, type Values } from '../components/action.tsx';
import { Badge, Card, Empty, EmptyList, Facts, Links, Page, Pending, Problem } from '../components/layout.tsx';
import { CursorPager, PagedTable, Rows, Search, Table } from '../components/table.tsx';
import { count, optionalNumber, plural, time } from '../format.ts';
import { CONTENT_COLUMNS, MessageDetail } from '../messages/content.tsx';
import { Download } from '../messages/download.tsx';
import { ResendDeadLetter, TARGET } from '../messages/send-again.tsx';
import { splitHash, useUrlState } from '../url-state.ts';

type Selection = { search: string; cause?: string | undefined };
type LetterPage = { items: DeadLetterJson[]; cursor?: string };
type Props = { name: string; selection: Selection };

const RATE: Field = { name: 'rate', label: 'Messages per second', type: 'number', optional: true };
/** Each count, and each page of a rare cause, reads up to 10,000 messages. */
const POLL_MS = 8_000;

const urlOf = (name: string): string => path`/dead-letters/${name}`;
const linkTo = (cause: string): string => withQuery(splitHash()[0], { ...Object.fromEntries(splitHash()[1]), cause });

function resolving(name: string, action: 'redrive' | 'discard', selection: object) {
  const url = `${urlOf(name)}/${action}`;
  const bodyOf = ({ to, rate }: Values) => ({
    ...selection,
    to: to || undefined,
    messagesPerSecond: optionalNumber(rate),
  });
  return {
    dryRun: (values: Values) => dryRun('POST', url, bodyOf(values)),
    async run(values: Values) {
      const done = await request<{ count: number }>('POST', url, bodyOf(values));
      return `${plural(done.count, 'message')} ${action === 'redrive' ? 'redriven' : 'discarded'}`;
    },
  };
}

/** @param scope ends the labels of the buttons. */
function Tools({ name, selection, scope }: Props & { scope: string }) {
  const { search, cause } = selection;
  const which = (
    <>
      Every dead letter
      {cause && <> of the cause “{cause}”</>}
      {search && <> that contains “{search}”</>}
    </>
  );
  return (
    <>
      <Download list={withQuery(`${urlOf(name)}/messages`, selection)} label={`Download${scope}`} />
      <Action label={`Discard${scope}`} kind="danger" confirm={name} {...resolving(name, 'discard', selection)}>
        {which} is resolved without being delivered again.
      </Action>
      <Action
        label={`Redrive${scope}`}
        kind={scope ? 'primary' : undefined}
        fields={[TARGET, RATE]}
        {...resolving(name, 'redrive', selection)}
      >
        {which} is delivered again.
      </Action>
    </>
  );
}

function Causes({ name, search, found }: { name: string; search: string; found: DeadLetterCauses }) {
  const others = found.causes.reduce((left, one) => left - one.count, found.count);
  const isPartial = found.countMax > found.count;
  return (
    <Card title="Causes">
      <Table<DeadLetterCause>
        rows={found.causes}
        rowKey={({ cause }) => cause}
        columns={[
          ['Cause', ({ cause }) => <a href={linkTo(cause)}>{cause}</a>, 'text', 'cause'],
          ['Count', (one) => `${isPartial ? 'at least ' : ''}${count(one.count)}`, 'number', 'count'],
          ['Latest', ({ lastAt }) => time(lastAt), '', 'lastAt'],
          ['', ({ cause }) => <Tools name={name} selection={{ search, cause }} scope="" />, 'actions'],
        ]}
      />
      {(isPartial || others > 0) && (
        <footer>
          <span>
            {isPartial &&
              `These are the causes of the first ${count(found.count)}. The buttons act on all dead letters of a cause. `}
            {others > 0 && `Rarer causes have ${plural(others, 'dead letter')}.`}
          </span>
        </footer>
      )}
    </Card>
  );
}

function LetterDetail({ letter }: { letter: DeadLetterJson }) {
  const { topic, partition, offset } = letter.origin;
  return (
    <div class="stack">
      {letter.error && <pre>{letter.error}</pre>}
      <Facts
        of={[
          ['Id', letter.id],
          ['Origin', offset < 0 ? topic || '–' : `${topic}, partition ${partition}, offset ${offset}`],
          ['Attempts', count(letter.deliveries)],
        ]}
      />
      <MessageDetail message={letter} />
    </div>
  );
}

function Letters({ name, selection, cursors, onTurn }: Props & { cursors: string[]; onTurn: (to: string[]) => void }) {
  const url = withQuery(`${urlOf(name)}/messages`, { ...selection, cursor: cursors.at(-1) });
  const { data, error } = useApi<LetterPage>(url, POLL_MS);
  if (data === undefined) return <Pending error={error} />;
  const { items, cursor } = data;
  const isPaged = cursors.length > 0 || cursor !== undefined;
  const actions = (letter: DeadLetterJson) => (
    <>
      <Action label="Redrive" fields={[TARGET]} {...resolving(name, 'redrive', { ids: [letter.id] })} />
      <ResendDeadLetter of={name} letter={letter} />
      <Action label="Discard" kind="danger" {...resolving(name, 'discard', { ids: [letter.id] })}>
        The dead letter is resolved without being delivered again.
      </Action>
    </>
  );
  const reason = ({ reason, error }: DeadLetterJson) => (
    <span title={error}>
      <Badge tone="bad">{reason}</Badge> {error}
    </span>
  );
  const none = selection.search || selection.cause ? 'No dead letters match' : 'No unresolved dead letters';
  return (
    <>
      <Problem error={error} />
      <Rows
        rows={items}
        rowKey={({ id }) => id}
        detail={(letter) => <LetterDetail letter={letter} />}
        empty={<Empty title={isPaged ? `${none} on this page` : none} />}
        columns={[
          ['Time', ({ timestamp }) => time(timestamp)],
          ['Reason', reason, 'reason'],
          ...CONTENT_COLUMNS,
          ['', actions, 'actions'],
        ]}
      />
      {isPaged && <CursorPager cursors={cursors} next={cursor} onTurn={onTurn} />}
    </>
  );
}

function LetterPages(props: Props) {
  const [cursors, setCursors] = useState<string[]>([]);
  return <Letters key={cursors.at(-1)} {...props} cursors={cursors} onTurn={setCursors} />;
}

function totalText({ count: total, countMax, causes }: DeadLetterCauses, { search, cause }: Selection): string {
  const isPartial = countMax > total;
  if (!search && !cause) return `${isPartial ? 'About ' : ''}${count(countMax)} in total`;
  const matches = cause ? causes.find((one) => one.cause === cause)?.count : total;
  return matches === undefined ? '' : `${isPartial ? 'At least ' : ''}${count(matches)} found`;
}

export function DeadLetters({ name }: { name: string }) {
  const [search] = useUrlState('search');
  const [cause, setCause] = useUrlState('cause');
  const { data: found, error } = useApi<DeadLetterCauses>(withQuery(`${urlOf(name)}/causes`, { search }), POLL_MS);
  if (found === undefined) return <Pending error={error} />;
  const selection = { search, cause: cause || undefined };
  return (
    <>
      <Problem error={error} />
      {found.causes.length > 0 && <Causes name={name} search={search} found={found} />}
      <Card>
        <div class="toolbar">
          <Search label="Search dead letters" />
          <span class="muted grow">{totalText(found, selection)}</span>
          {found.countMax > 0 && (
            <Tools name={name} selection={selection} scope={search || cause ? ' matches' : ' all'} />
          )}
        </div>
        {cause && (
          <div class="toolbar">
            <span class="grow wrap">Only “{cause}”</span>
            <button type="button" onClick={() => setCause('')}>
              Show all causes
            </button>
          </div>
        )}
        <LetterPages key={`${search} ${cause}`} name={name} selection={selection} />
      </Card>
    </>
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
