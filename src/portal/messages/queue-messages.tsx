/** The messages of a queue by their state. The state and the opened message are part of the URL. */
import { useRef, useState } from 'preact/hooks';
import type { QueueEntryJson } from '../../admin/routes/queue-messages.ts';
import { isJson } from '../../base/json.ts';
import type { QueueDescription } from '../../client/queue/queue-admin.ts';
import type { MessageCounts } from '../../client/queue/queue-messages.ts';
import { addressOf, JOB } from '../../model/queues/job.ts';
import { MESSAGE_STATES, type MessageState } from '../../model/queues/queue.ts';
import { dryRun, path, previewed, type RequestError, request, useApi, withQuery } from '../api.ts';
import { Action, type Field, Select, type Values } from '../components/action.tsx';
import { Json } from '../components/json.tsx';
import { Badge, Bar, Card, type Content, Empty, Facts, Pending, Problem, type Tone } from '../components/layout.tsx';
import { type Column, CursorPager, Rows } from '../components/table.tsx';
import { count, duration, plural, time } from '../format.ts';
import { splitHash, useUrlState } from '../url-state.ts';
import { MessageDetail, VALUE_COLUMN } from './content.tsx';
import { ResendDeadLetter } from './send-again.tsx';

type Entry = QueueEntryJson;
type Props = { queue: QueueDescription };
type Filter = { name: string | undefined; order: string | undefined };

const TONES: Partial<Record<MessageState, Tone>> = {
  running: 'accent',
  retrying: 'warn',
  failed: 'bad',
  completed: 'good',
};
/** The detail view shows what these headers hold in its own fields. */
const BOOKKEEPING = /^(job\.(name|outcome|report|token)$|dlq\.)/;
const NEW_JOB: readonly Field[] = [
  { name: 'name', label: 'Name' },
  { name: 'data', label: 'Data', type: 'multiline', initial: '{}', help: 'As JSON.' },
];

const AGES = {
  0: 'Any time ago',
  3600000: 'An hour ago or more',
  86400000: 'A day ago or more',
  604800000: 'A week ago or more',
};
const ORDERS = { newest: 'Newest first', oldest: 'Oldest first' };

/** Without a state in the URL, the first of these that has messages is shown. */
const OPENING: readonly MessageState[] = [
  'waiting',
  'failed',
  'running',
  'retrying',
  'delayed',
  'completed',
  'cancelled',
];

const isFinal = (state: MessageState): boolean => ['failed', 'completed', 'cancelled'].includes(state);
const urlOf = ({ name }: QueueDescription): string => path`/queues/${name}`;
const linkTo = (queue: QueueDescription, state: MessageState, id?: string, at?: string): string =>
  `#${withQuery(urlOf(queue), { ...Object.fromEntries(splitHash()[1]), state, id, at })}`;
const nounOf = ({ settings }: QueueDescription): string => (settings.jobs ? 'job' : 'message');

const Denied = ({ queue, error }: Props & { error: RequestError }) => (
  <Empty title={`You may not read these ${nounOf(queue)}s`}>Ask an administrator for access: {error.message}.</Empty>
);

function Progress({ value }: { value: unknown }) {
  if (typeof value === 'number' && value >= 0 && value <= 100) return <Bar value={value / 100}>{count(value)}%</Bar>;
  return <code>{JSON.stringify(value)}</code>;
}

/** Several finished jobs may have one id, so each is named by the address of its record. */
const recordOf = (entry: Entry): string | undefined =>
  entry.job && entry.finishedAt !== undefined ? addressOf(entry.topic, entry) : undefined;

function Changes({ queue, entry }: Props & { entry: Entry }) {
  const { id, state, finishedAt } = entry;
  const change = (action: string, options?: object) =>
    previewed('POST', `${urlOf(queue)}/message/${action}`, { body: { id: recordOf(entry) ?? id, ...options } });
  return (
    <>
      {['delayed', 'retrying', 'failed'].includes(state) && (
        <Action label={state === 'delayed' ? 'Run now' : 'Retry now'} run={change('retry').run}>
          <code>{id}</code> becomes ready{state === 'failed' && ', and gets all its attempts again'}.
        </Action>
      )}
      {state === 'failed' && finishedAt !== undefined && (
        <ResendDeadLetter of={queue.name} letter={entry} ofJobs={queue.settings.jobs} />
      )}
      {finishedAt === undefined && (
        <Action label={`Cancel ${nounOf(queue)}`} kind="danger" {...change('cancel')}>
          <code>{id}</code> will not be delivered
          {state === 'delayed' ? ' to any reader of its topic' : ' again'}.
          {state === 'running' && ' Its worker is told to stop.'}
        </Action>
      )}
      {state !== 'running' && (queue.settings.jobs || finishedAt !== undefined) && (
        <Action label="Remove" kind="danger" {...change('remove', { keepFinished: finishedAt === undefined })}>
          <code>{id}</code> is removed without a record.
        </Action>
      )}
    </>
  );
}

function columnsOf(queue: QueueDescription, state: MessageState): Column<Entry>[] {
  const { jobs } = queue.settings;
  const isIn = (...states: MessageState[]): boolean => states.includes(state);
  const timeTitle = isIn('delayed', 'retrying') ? 'Due' : isIn('waiting', 'running') ? 'Queued' : 'Finished';
  const columns: (Column<Entry> | false)[] = [
    [
      'Id',
      (entry) => (
        <a href={linkTo(queue, state, entry.id, recordOf(entry))} title={entry.id}>
          {entry.id}
        </a>
      ),
      jobs ? 'id' : 'code',
    ],
    jobs ? ['Name', ({ job }) => job?.name, 'id'] : ['Key', ({ key }) => key?.slice(0, 40), 'id'],
    [timeTitle, ({ finishedAt, dueAt, queuedAt }) => time(finishedAt ?? dueAt ?? queuedAt)],
    !isIn('delayed', 'waiting', 'running') && ['Attempts', ({ attempts }) => attempts, 'number'],
    isIn('running') && ['Worker', ({ worker }) => worker?.clientId || worker?.address, 'id'],
    isIn('running') && jobs && ['Progress', ({ job }) => <Progress value={job?.progress} />, 'id'],
    isIn('retrying', 'failed') && [
      'Error',
      ({ errors, reason }) => (errors.at(-1)?.message ?? reason)?.slice(0, 300),
      'wide',
    ],
    isIn('completed') && ['Result', ({ job }) => JSON.stringify(job?.result)?.slice(0, 300), 'wide'],
    !isIn('retrying', 'failed', 'completed') && [jobs ? 'Data' : 'Value', VALUE_COLUMN[1], 'wide'],
    ['', (entry) => <Changes queue={queue} entry={entry} />, 'actions'],
  ];
  return columns.filter((column) => column !== false);
}

function Page({
  queue,
  state,
  filter,
  cursors,
  onTurn,
}: Props & { state: MessageState; filter: Filter; cursors: string[]; onTurn: (cursors: string[]) => void }) {
  const { data, error } = useApi<{ items: Entry[]; cursor?: string }>(
    withQuery(`${urlOf(queue)}/messages`, { state, ...filter, cursor: cursors.at(-1) }),
    4_000,
  );
  if (error?.status === 403) return <Denied queue={queue} error={error} />;
  if (data === undefined) return <Pending error={error} />;
  const { items, cursor } = data;
  const isPaged = cursors.length > 0 || cursor !== undefined;
  return (
    <>
      <Problem error={error} />
      <Rows
        rows={items}
        rowKey={({ id, partition, offset }) => `${partition}:${offset}:${id}`}
        columns={columnsOf(queue, state)}
        empty={<Empty title={`No ${state} ${nounOf(queue)}s${isPaged ? ' on this page' : ''}`} />}
      />
      {isPaged && <CursorPager cursors={cursors} next={cursor} onTurn={onTurn} />}
    </>
  );
}

const Section = ({ title, children }: { title: string; children: Content }) => (
  <section class="stack" aria-label={title}>
    <h2>{title}</h2>
    {children}
  </section>
);

function factsOf({ job, worker, ...entry }: Entry): [string, Content][] {
  const { startedAt, progress } = job ?? {};
  const { queuedAt, dueAt, finishedAt } = entry;
  const facts: [string, Content][] = [
    ['Id', <code key="id">{entry.id}</code>],
    ['Attempts', entry.attempts],
    ['Reason', entry.reason],
    ['Progress', progress === undefined ? undefined : <Progress value={progress} />],
    ['Worker', worker && [worker.clientId, worker.user, worker.address, worker.protocol].filter(Boolean).join(' · ')],
    ['Queued', queuedAt && time(queuedAt)],
    ['Started', startedAt && time(startedAt)],
    ['Due', dueAt && time(dueAt)],
    ['Finished', finishedAt && time(finishedAt)],
    ['Duration', startedAt && finishedAt && duration(finishedAt - startedAt)],
    ['Note', entry.mayBeOutdated && 'A later job with this id may have finished and been deleted.'],
  ];
  return facts.filter(([, value]) => value !== undefined);
}

function Detail({ queue, id }: Props & { id: string }) {
  const [at] = useUrlState('at');
  const linked = useApi<Entry>(withQuery(`${urlOf(queue)}/message`, { id: at || id }));
  const isGone = at !== '' && linked.error?.status === 404;
  const latest = useApi<Entry>(isGone ? withQuery(`${urlOf(queue)}/message`, { id }) : null);
  const { data: entry, error } = isGone ? latest : linked;
  if (error?.status === 403) return <Denied queue={queue} error={error} />;
  if (error?.status === 404)
    return (
      <Empty title={`No ${nounOf(queue)} has this id`}>
        <code>{id}</code> is not in the queue, or is no longer kept.
      </Empty>
    );
  if (entry === undefined) return <Pending error={error} />;
  const { job, state, errors, headers } = entry;
  return (
    <div class="entry stack">
      {isGone && <p class="notice warn">That job was retried or removed. This is the latest one with its id.</p>}
      <Problem error={error} />
      <div class="row">
        <h2 class="grow">
          {job?.name ?? 'Message'} <Badge tone={TONES[state]}>{state}</Badge>
        </h2>
        <Changes queue={queue} entry={entry} />
      </div>
      <div class="message">
        <div class="stack">
          {job?.result !== undefined && (
            <Section title="Result">
              <Json text={JSON.stringify(job.result)} />
            </Section>
          )}
          {errors.toReversed().map(({ attempt, message, stack }) => (
            <Section key={attempt} title={`Attempt ${attempt} failed`}>
              {!stack?.includes(message) && <pre class="bad">{message}</pre>}
              {stack && <pre class="bad">{stack}</pre>}
            </Section>
          ))}
          {job !== undefined && job.log.length > 0 && (
            <Section title="Log">
              <pre>{job.log.join('\n')}</pre>
            </Section>
          )}
        </div>
        <div>
          <Facts of={factsOf(entry)} />
        </div>
      </div>
      <Section title={job ? 'Data' : 'Value'}>
        <MessageDetail
          message={{ ...entry, headers: job ? headers.filter(({ key }) => !BOOKKEEPING.test(key)) : headers }}
        />
      </Section>
    </div>
  );
}

function Tools({ queue, state, filter, listed }: Props & { state: MessageState; filter: Filter; listed: number }) {
  const noun = nounOf(queue);
  const [, setName] = useUrlState('name');
  const [, setOrder] = useUrlState('order', 'newest');
  const hasAges = queue.settings.jobs || state !== 'delayed';
  const ageField = { name: 'age', label: isFinal(state) ? 'Finished' : 'Added', options: AGES };
  function open(event: SubmitEvent): void {
    event.preventDefault();
    location.assign(linkTo(queue, state, String(new FormData(event.target as HTMLFormElement).get('id'))));
  }
  async function add({ name, data = '' }: Values): Promise<void> {
    if (!isJson(data)) throw new Error('The data must be JSON.');
    const messages = [{ value: data, headers: [{ key: JOB.name, value: name }] }];
    await request('POST', path`/topics/${queue.name}/messages`, { messages });
  }
  const changeAll = async (action: string, body: object): Promise<string> =>
    plural((await request<{ count: number }>('POST', `${urlOf(queue)}/${action}`, body)).count, noun);
  const retryAll = async () => `${await changeAll('retry-failed', { name: filter.name })} retried`;
  const previewClean = ({ age = '0' }: Values) =>
    dryRun('POST', `${urlOf(queue)}/clean`, { state, olderThanMs: Number(age) });
  const clean = async ({ age = '0' }: Values) =>
    `${await changeAll('clean', { state, olderThanMs: Number(age) })} removed`;
  return (
    <div class="toolbar">
      <form class="row grow by-id" onSubmit={open}>
        <input type="search" name="id" required aria-label={`Id of a ${noun}`} placeholder={`Id of a ${noun}`} />
        <button type="submit">Open</button>
      </form>
      {queue.settings.jobs && (listed > 0 || filter.name !== undefined) && (
        <input
          type="search"
          aria-label="Only jobs named"
          placeholder="Only jobs named"
          value={filter.name ?? ''}
          onInput={(event) => setName(event.currentTarget.value)}
        />
      )}
      {isFinal(state) && listed > 0 && (
        <Select aria-label="Order" options={ORDERS} value={filter.order ?? 'newest'} onChange={setOrder} />
      )}
      {state === 'failed' && listed > 0 && (
        <Action label="Retry all" run={retryAll}>
          Every failed {noun} {filter.name && `named ${filter.name} `}becomes ready, and gets all its attempts again.
        </Action>
      )}
      {state !== 'running' && listed > 0 && filter.name === undefined && (
        <Action
          label="Clean"
          kind="danger"
          confirm={queue.name}
          fields={hasAges ? [ageField] : []}
          dryRun={previewClean}
          run={clean}
        >
          The {state} {noun}s are removed without a record.
        </Action>
      )}
      {queue.settings.jobs && queue.topics.includes(queue.name) && (
        <Action label="Add job" fields={NEW_JOB} run={add} />
      )}
    </div>
  );
}

function StateView({ queue, state, filter, id }: Props & { state: MessageState; filter: Filter; id: string }) {
  // Kept here, so that the list returns to its page after a message was opened.
  const [cursors, setCursors] = useState<string[]>([]);
  if (id !== '') return <Detail key={id} queue={queue} id={id} />;
  return (
    <Page key={cursors.at(-1)} queue={queue} state={state} filter={filter} cursors={cursors} onTurn={setCursors} />
  );
}

export function QueueMessages({ queue }: Props) {
  const states = MESSAGE_STATES.filter((state) => queue.settings.jobs || !['completed', 'cancelled'].includes(state));
  const [given] = useUrlState('state');
  const [id] = useUrlState('id');
  const [name] = useUrlState('name');
  const [order] = useUrlState('order');
  // Counting all states needs more rights than the description does.
  const counted = useApi<MessageCounts>(`${urlOf(queue)}/counts`);
  const counts: Partial<MessageCounts> = counted.data ?? {
    waiting: queue.ready,
    running: queue.leased,
    retrying: queue.delayed,
  };
  // Chosen once, so that the list does not change under the reader when a count does.
  const opening = useRef<MessageState | undefined>(undefined);
  if (counted.data ?? counted.error)
    opening.current ??= OPENING.find((one) => states.includes(one) && counts[one]) ?? 'waiting';
  const state = states.find((one) => one === given) ?? opening.current;
  if (state === undefined) return <Pending />;
  const filter = { name: name || undefined, order: (isFinal(state) && order) || undefined };
  return (
    <Card>
      <nav class="tabs" aria-label="States">
        {states.map((one) => (
          <a key={one} href={linkTo(queue, one)} aria-current={one === state && id === '' && 'page'}>
            {one} <Badge tone={counts[one] ? TONES[one] : undefined}>{count(counts[one])}</Badge>
          </a>
        ))}
      </nav>
      <Tools queue={queue} state={state} filter={filter} listed={id === '' ? (counts[state] ?? 0) : 0} />
      <StateView key={[state, name, order].join()} queue={queue} state={state} filter={filter} id={id} />
    </Card>
  );
}
