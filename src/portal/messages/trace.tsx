/** Shows where a message is stored, and what each of its recipients has done with it. */

import type { TracePage } from '../../admin/routes/trace.ts';
import type { TraceState } from '../../model/queues/trace.ts';
import { delayText, detailsOf, RECIPIENT_KINDS, recipientName, replicaText } from '../../model/queues/trace-text.ts';
import { path, useApi, withQuery } from '../api.ts';
import { Badge, Card, Empty, Facts, Pending, Problem, type Tone } from '../components/layout.tsx';
import { Table } from '../components/table.tsx';
import { time } from '../format.ts';
import { useUrlState } from '../url-state.ts';

type Traced = TracePage['items'][number];
type Recipient = Traced['recipients'][number];

const TONES: Partial<Record<TraceState, Tone>> = {
  acknowledged: 'good',
  leased: 'accent',
  retrying: 'warn',
  expired: 'warn',
  parked: 'bad',
  dropped: 'bad',
  'dead-lettered': 'bad',
};

export const traceLink = ({ topic, partition, offset }: Pick<Traced, 'topic' | 'partition' | 'offset'>): string =>
  `#${withQuery(path`/topics/${topic}/trace`, { at: `${partition}:${offset}` })}`;

function nameOf(recipient: Recipient) {
  const { kind, name } = recipient;
  if (kind !== 'group' && kind !== 'queue') return recipientName(recipient);
  return <a href={`#${path`/${`${kind}s`}/${name}`}`}>{name}</a>;
}

const details = (recipient: Recipient) => (
  <>
    {detailsOf(recipient, time)}{' '}
    {recipient.copy && <a href={traceLink(recipient.copy)}>copy in {recipient.copy.topic}</a>}
  </>
);

function MessageTrace({ message }: { message: Traced }) {
  const { partition, offset, key, value, timestamp, replicas, recipients, complete } = message;
  const nodes = replicas.map((replica) => (
    <span key={replica.node}>
      <Badge tone={replica.stored ? 'good' : 'warn'}>{replicaText(replica)}</Badge>{' '}
    </span>
  ));
  return (
    <Card title={`Partition ${partition}, offset ${offset}`}>
      <Facts
        of={[
          ['Key', <code key="key">{key?.slice(0, 200) ?? 'null'}</code>],
          ['Value', <code key="value">{value?.slice(0, 200) ?? 'null'}</code>],
          ['Timestamp', time(timestamp)],
          ['Stored on', nodes.length > 0 ? nodes : 'unknown'],
        ]}
      />
      <Table
        rows={recipients}
        rowKey={({ kind, vhost, name }) => `${kind} ${vhost} ${name}`}
        empty={complete && <Empty title="No group, queue or session that you may see reads this message" />}
        columns={[
          ['Recipient', nameOf, '', 'name'],
          ['State', ({ state }) => <Badge tone={TONES[state]}>{state}</Badge>, '', 'state'],
          ['Kind', ({ kind }) => RECIPIENT_KINDS[kind], '', 'kind'],
          ['Details', details, 'text'],
        ]}
      />
      {!complete && <footer>Some recipients are missing: a coordinator did not answer, or there are too many.</footer>}
    </Card>
  );
}

function Traces({ url }: { url: string }) {
  const [cursor, setCursor] = useUrlState('cursor');
  const { data, error } = useApi<TracePage>(cursor ? `${url}&cursor=${encodeURIComponent(cursor)}` : url, 5_000);
  if (data === undefined) return <Pending error={error} />;
  const { items, delayed, more } = data;
  return (
    <>
      <Problem error={error} />
      {items.map((message) => (
        <MessageTrace key={`${message.partition}:${message.offset}`} message={message} />
      ))}
      {delayed.map(({ handle, partition, deliverAt, value }) => (
        <Card key={handle} title={`Partition ${partition}, ${delayText(deliverAt, time)}`}>
          <pre>{value?.slice(0, 200) ?? 'null'}</pre>
        </Card>
      ))}
      {items.length + delayed.length === 0 && <Empty title={more ? 'No match so far' : 'No matching message'} />}
      {more && (
        <div>
          <button type="button" onClick={() => setCursor(data.cursor)}>
            Next matches
          </button>
        </div>
      )}
    </>
  );
}

export function MessageTracer({ topic }: { topic: string }) {
  const [key] = useUrlState('key');
  const [messageId] = useUrlState('messageId');
  const [at] = useUrlState('at');
  const [partition, offset] = at.split(':');
  const base = path`/topics/${topic}/trace`;
  function submit(event: Event): void {
    event.preventDefault();
    location.hash = withQuery(base, Object.fromEntries(new FormData(event.target as HTMLFormElement)));
  }
  return (
    <>
      <Card>
        <form key={location.hash} class="toolbar" onSubmit={submit}>
          <input name="key" defaultValue={key} aria-label="Key" placeholder="Key" />
          <input name="messageId" defaultValue={messageId} aria-label="Message id" placeholder="Message id" />
          <input name="at" defaultValue={at} pattern="\d+:\d+" aria-label="Position" placeholder="Partition:offset" />
          <button type="submit">Trace</button>
        </form>
        {!(key || messageId || at) && (
          <Empty title="Where is a message?" command={`callboard trace ${topic} --key KEY`}>
            See its replicas, and its state in every group, queue and MQTT session.
          </Empty>
        )}
      </Card>
      {(key || messageId || at) && (
        <Traces key={[key, messageId, at].join()} url={withQuery(base, { key, messageId, partition, offset })} />
      )}
    </>
  );
}
