/** The mirrors, and the topics and problems of one. */
import type {
  MirroredTopic,
  MirrorProblem,
  MirrorPromotion,
  MirrorStatus,
  MirrorSummary,
  MirrorVerification,
} from '../../model/mirror/reports.ts';
import { dryRun, path, previewed, request, useApi } from '../api.ts';
import { Action } from '../components/action.tsx';
import { Badge, Card, Empty, Facts, Links, Page, Pending } from '../components/layout.tsx';
import { type Column, PagedTable, Table } from '../components/table.tsx';
import { bytes, count, duration, plural, time } from '../format.ts';

type Lagging = MirrorSummary | MirroredTopic;

const TONES = {
  copying: 'good',
  paused: 'warn',
  reversing: 'warn',
  rehearsing: 'warn',
  failing: 'bad',
  stalled: 'bad',
  stopped: 'bad',
  promoted: 'accent',
} as const;
const PROMOTIONS = { wait: 'Wait until everything is copied', force: 'Force: the source is gone' };

const State = ({ state }: Pick<Lagging, 'state'>) => <Badge tone={TONES[state]}>{state}</Badge>;

const LAG_COLUMNS: readonly Column<Lagging>[] = [
  ['State', ({ state }) => <State state={state} />, '', 'state'],
  ['Lag in records', ({ lagRecords }) => count(lagRecords), 'number', 'lagRecords'],
  ['Lag in time', ({ lagSeconds }) => duration(1_000 * lagSeconds), 'number', 'lagSeconds'],
];

export const MirrorsPage = () => (
  <Page title="Mirrors" about="Continuous copies of another cluster's topics, with the same offsets.">
    <PagedTable<MirrorSummary>
      url="/mirrors"
      noun="mirrors"
      rowKey={({ name }) => name}
      empty={<Empty title="No mirrors" command="callboard mirror create old --from kafka-1:9092 --topics 'orders*'" />}
      columns={[
        ['Name', ({ name }) => <Links to="mirrors" names={[name]} />, '', 'name'],
        ['Source', ({ from }) => from.join(', '), 'code'],
        ...LAG_COLUMNS,
        ['Topics', ({ topicCount }) => topicCount, 'number', 'topicCount'],
        ['Problems', ({ problemCount }) => problemCount, 'number', 'problemCount'],
      ]}
    />
  </Page>
);

const promotionOf = (how?: string, topic?: string) => ({ force: how === 'force', ...(topic && { topics: [topic] }) });

const Promote = ({ name, topic }: { name: string; topic?: string }) => (
  <Action
    label="Promote"
    title={`Promote ${topic ?? `all topics of ${name}`}`}
    kind="danger"
    confirm={topic ?? name}
    fields={[{ name: 'how', label: 'How', options: PROMOTIONS }]}
    dryRun={({ how }) => dryRun('POST', path`/mirrors/${name}/promote`, promotionOf(how, topic))}
    run={async ({ how }) => {
      const body = promotionOf(how, topic);
      const { topics, complete, notCopied } = await request<MirrorPromotion>(
        'POST',
        path`/mirrors/${name}/promote`,
        body,
      );
      const missing = topics.reduce((sum, promoted) => sum + promoted.missing, 0);
      return `Promoted ${plural(topics.length, 'topic')}. Missing: ${complete ? '' : 'at least '}${plural(missing, 'offset')}.${omissions(notCopied)}`;
    }}
  >
    Promoted topics are writable and no longer follow the source. Stop the source's producers and consumers first.
  </Action>
);

const omissions = (notCopied: readonly string[] = []): string =>
  notCopied.length > 0 ? ` Not copied: ${notCopied.join('; ')}.` : '';

async function verify(name: string): Promise<string> {
  const {
    topics,
    notCopied,
    stateDifferences = [],
    behind = [],
    notCompared = [],
  } = await request<MirrorVerification>('POST', path`/mirrors/${name}/verify`);
  for (const {
    topic,
    differences: [first],
  } of topics)
    if (first) throw new Error(`${topic}/${first.partition} at offset ${first.offset}: ${first.message}`);
  if (stateDifferences.length > 0) throw new Error(stateDifferences.join('; '));
  if (notCompared.length > 0) throw new Error(`Not compared: ${notCompared.join('; ')}`);
  const isBehind = behind.length > 0 || topics.some((topic) => topic.behind > 0);
  const verdict = isBehind
    ? 'The copy is behind the source, and matches it as far as it has come.'
    : 'Both sides are equal.';
  return `${verdict}${omissions(notCopied)}`;
}

/** A command that needs the mirror's name as its confirmation, and shows its dry run first. */
const Decision = (props: { name: string; label: string; action: string; body: object; children: string }) => {
  const url = path`/mirrors/${props.name}/${props.action}`;
  return (
    <Action
      label={props.label}
      title={`${props.label}: ${props.name}`}
      kind="danger"
      confirm={props.name}
      {...previewed('POST', url, { body: props.body })}
    >
      {props.children}
    </Action>
  );
};

function Actions({ name, state, problems }: MirrorStatus) {
  if (state === 'rehearsing')
    return (
      <Decision key="end" name={name} label="End rehearsal" action="resume" body={{}}>
        Everything that the rehearsal has written is deleted, and the topics follow the source again. Stop its clients
        first.
      </Decision>
    );
  const change = (label: string) => (
    <Action
      label={label}
      title={`${label} ${name}`}
      run={() => request('POST', path`/mirrors/${name}/${label.toLowerCase()}`)}
    >
      The topics stay read-only.
    </Action>
  );
  return (
    <>
      <Action label="Verify" title={`Verify ${name}`} run={() => verify(name)}>
        This reads all records on both sides.
      </Action>
      {(state === 'copying' || state === 'stalled' || state === 'failing') && change('Pause')}
      {(state === 'paused' || state === 'failing') && change('Resume')}
      {(state === 'promoted' || problems.some(({ cause }) => cause === 'diverged' || cause === 'recreated')) && (
        <Decision name={name} label="Rewind" action="resume" body={{ rewind: true }}>
          The records that the source lacks are set aside, and the topics follow the source again.
        </Decision>
      )}
      {state !== 'promoted' && (
        <Decision name={name} label="Rehearse" action="promote" body={{ trial: true }}>
          The topics become writable for a rehearsal. Nothing is copied until you end it.
        </Decision>
      )}
      {state !== 'promoted' && <Promote name={name} />}
    </>
  );
}

const Problems = ({ problems }: MirrorStatus) => (
  <Table<MirrorProblem>
    rows={problems}
    rowKey={(problem) => JSON.stringify(problem)}
    columns={[
      ['Cause', ({ cause }) => <Badge tone="bad">{cause}</Badge>],
      ['Where', ({ topic, partition }) => [topic ?? 'All topics', partition ?? []].flat().join('/')],
      ['Since', ({ since }) => (since === undefined ? '–' : time(since))],
      ['Problem', ({ message }) => message],
    ]}
  />
);

function ageOf(seconds: number | null | undefined, heldBy: readonly string[] = []): string {
  if (typeof seconds !== 'number') return 'Not copied';
  return duration(1_000 * seconds) + (heldBy.length > 0 ? `, waiting for records of ${heldBy.join(', ')}` : '');
}

const Details = (mirror: MirrorStatus) => (
  <Facts
    of={[
      ['State', <State state={mirror.state} />],
      ...(mirror.rehearsal ? [['Copy as of', time(mirror.rehearsal.copiedAt)] as const] : []),
      ['Source', `${mirror.from.join(', ')}${mirror.tls ? ' with TLS' : ''}`],
      ['User', mirror.user ?? 'None'],
      ['Last seen', time(mirror.sourceSeenAt)],
      ['Age of the records', duration(1_000 * mirror.lagSeconds)],
      ['Age of the group offsets', ageOf(mirror.offsetsAgeSeconds, mirror.offsetsHeldBy)],
      ['Age of queues and sessions', ageOf(mirror.stateAgeSeconds, mirror.stateHeldBy)],
      ['Rate limit', mirror.bytesPerSecond > 0 ? `${bytes(mirror.bytesPerSecond)}/s` : 'None'],
      ...mirror.setAside.map(
        ({ into, records }) =>
          [`${plural(records, 'record')} set aside`, <Links to="topics" names={[into]} />] as const,
      ),
      ['Notes', mirror.notes.join('; ') || 'None'],
    ]}
  />
);

export function MirrorPage({ name }: { name: string }) {
  const { data: mirror, error } = useApi<MirrorStatus>(path`/mirrors/${name}`);
  if (mirror === undefined) return <Pending error={error} />;
  return (
    <Page title={name} parent={['Mirrors', '#/mirrors']} error={error} actions={<Actions {...mirror} />}>
      <Card title="Details">
        <Details {...mirror} />
      </Card>
      {mirror.problems.length > 0 && (
        <Card title="Problems">
          <Problems {...mirror} />
        </Card>
      )}
      <Card title="Topics">
        <Table<MirroredTopic>
          rows={mirror.topics}
          rowKey={({ topic }) => topic}
          empty={<Empty title="No topic of the source matches yet" />}
          columns={[
            ['Topic', ({ topic }) => <Links to="topics" names={[topic]} />, '', 'topic'],
            ...LAG_COLUMNS,
            ['Partitions', ({ partitions }) => partitions, 'number', 'partitions'],
            ['', ({ topic, state }) => state !== 'promoted' && <Promote name={name} topic={topic} />, 'actions'],
          ]}
        />
      </Card>
    </Page>
  );
}
