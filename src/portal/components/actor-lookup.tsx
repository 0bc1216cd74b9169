/** Lists the keyed actors of a plugin, shows each, and lets an operator correct or delete it. */
import { useEffect, useState } from 'preact/hooks';
import type { ActorPage, ListedActor } from '../../client/actors/list.ts';
import { type ActorFailure, type ActorSnapshot, actorTopicsOf } from '../../model/components/keyed-actors.ts';
import type { PluginStatus } from '../../model/components/plugins.ts';
import { path, previewed, request, useApi, withQuery } from '../api.ts';
import { bytes, count, plural, time } from '../format.ts';
import { Action, type Values } from './action.tsx';
import { Badge, Card, Empty, Facts, Pending } from './layout.tsx';
import { CursorPager, Rows } from './table.tsx';

/** The labels of the list's filters. */
const FILTERS = { retrying: 'Retrying', overdue: 'Overdue', hot: 'Hot', failed: 'Failed' };

interface Search {
  readonly plugin: string;
  readonly prefix: string;
  /** Empty for all actors. */
  readonly filter: string;
}

/** Shows nothing unless a plugin has keyed actors. */
export function ActorLookup() {
  const { items = [] } = useApi<{ items: PluginStatus[] }>('/plugins?limit=500').data ?? {};
  const names = new Set(
    items.flatMap(({ name, consumes }) => (consumes.includes(actorTopicsOf(name).inbox) ? name : [])),
  );
  const [search, setSearch] = useState<Search & { count: number }>();
  if (names.size === 0) return null;
  const submit = (event: SubmitEvent): void => {
    event.preventDefault();
    const form = new FormData(event.target as HTMLFormElement);
    setSearch({
      plugin: String(form.get('plugin')),
      prefix: String(form.get('prefix')),
      filter: String(form.get('filter')),
      count: (search?.count ?? 0) + 1,
    });
  };
  return (
    <Card title="Keyed actors">
      <form class="toolbar" onSubmit={submit}>
        <select name="plugin" aria-label="Plugin">
          {[...names].map((name) => (
            <option key={name}>{name}</option>
          ))}
        </select>
        <input name="prefix" aria-label="Key or prefix" placeholder="Key or prefix" />
        <select name="filter" aria-label="Filter">
          <option value="">All actors</option>
          {Object.entries(FILTERS).map(([value, label]) => (
            <option key={value} value={value}>
              {label}
            </option>
          ))}
        </select>
        <button type="submit">List</button>
      </form>
      {search && <ActorList key={search.count} {...search} />}
    </Card>
  );
}

/** Each page reads the whole state topic, so it is loaded only on demand. */
function ActorList({ plugin, prefix, filter }: Search) {
  const [cursors, setCursors] = useState<readonly string[]>([]);
  const [{ page, error }, setLoaded] = useState<{ page?: ActorPage; error?: Error }>({});
  useEffect(() => {
    const controller = new AbortController();
    const url = withQuery(path`/plugins/${plugin}/actors`, {
      prefix,
      after: cursors.at(-1),
      ...(filter && { [filter]: true }),
    });
    setLoaded({});
    request<ActorPage>('GET', url, undefined, controller.signal).then(
      (page) => setLoaded({ page }),
      (error) => controller.signal.aborted || setLoaded({ error }),
    );
    return () => controller.abort();
  }, [cursors]);
  if (page === undefined) return <Pending error={error} />;
  const { items, next, complete } = page;
  const stateOf = (key: string) => <Actor plugin={plugin} name={key} onChange={() => setCursors([...cursors])} />;
  const subject = filter ? `${filter} actors` : 'actors';
  return (
    <>
      {!complete && (
        <>
          <p class="notice warn">
            <strong>Incomplete.</strong> Not all of the state could be read in time, or the actors are moving to more
            partitions. An exact key is always found.
          </p>
          {prefix && stateOf(prefix)}
        </>
      )}
      <Rows<ListedActor>
        rows={items}
        rowKey={({ key }) => key}
        detail={({ key }) => stateOf(key)}
        empty={<Empty title={prefix ? `No ${subject} whose key starts with “${prefix}”` : `No ${subject}`} />}
        columns={[
          ['Key', ({ key }) => key, 'wide'],
          ['Condition', (actor) => <Condition key="condition" actor={actor} />],
          ['Waiting', ({ waiting = 0 }) => count(waiting), 'number'],
          ['Size', (actor) => bytes(actor.bytes), 'number'],
          ['Last change', ({ changedAt }) => time(changedAt)],
        ]}
      />
      {(next !== null || cursors.length > 0) && <CursorPager cursors={cursors} next={next} onTurn={setCursors} />}
    </>
  );
}

function Condition({ actor: { retry, isOverdue, rate, lastFailure } }: { actor: ListedActor }) {
  return (
    <span class="row">
      {retry && <Badge tone="warn">retrying</Badge>}
      {isOverdue && <Badge tone="warn">overdue</Badge>}
      {rate !== undefined && <Badge>{`${count(Math.round(rate))}/s`}</Badge>}
      {lastFailure && <Badge tone="bad">failed</Badge>}
    </span>
  );
}

function failureText({ at, error, alarm }: ActorFailure): string {
  return `${time(at)}, ${alarm === undefined ? 'a message' : `the alarm${alarm && ` “${alarm}”`}`}: ${error}`;
}

function Actor({ plugin, name, onChange }: { plugin: string; name: string; onChange: () => void }) {
  const url = withQuery(path`/plugins/${plugin}/actor`, { key: name });
  const { data, error } = useApi<ActorSnapshot>(url);
  if (error || !data) return <Pending error={error} />;
  const { state, alarmAt, version, waiting = 0, retry, lastFailure } = data;
  const { alarms = alarmAt === null ? [] : [{ name: '', at: alarmAt }] } = data;
  const json = JSON.stringify(state, null, 2);
  /** The change names the state that the dialog opened with, so that it cannot overwrite a newer one. */
  const save = ({ edited = '' }: Values) =>
    request('PATCH', url, { state: JSON.parse(edited), ifState: state, ...(version > 0 && { version }) }).then(
      onChange,
    );
  const alarmTexts = alarms.map(
    ({ name, at, everyMs }) => `${time(at)}${name && `, “${name}”`}${everyMs ? `, every ${everyMs / 1_000} s` : ''}`,
  );
  return (
    <div class="stack">
      <Facts
        of={[
          ['State', <pre key="state">{json}</pre>],
          ...(alarms.length > 0 ? alarmTexts : ['None']).map((text) => ['Alarm', text] as const),
          ['Version', String(version)],
          ['Waiting', plural(waiting, 'message')],
          ['Retry', retry ? `Attempt ${retry.attempts} failed: ${retry.error}` : 'None'],
          ['Last failure', lastFailure ? failureText(lastFailure) : 'None'],
        ]}
      />
      <div class="row">
        <Action
          label="Edit"
          title="Edit the state"
          fields={[{ name: 'edited', label: 'State as JSON', type: 'json', initial: json }]}
          run={save}
        >
          The change is refused if the state of {name} has changed since this dialog opened.
        </Action>
        {retry && (
          <Action
            label="Skip"
            title="Skip the failing message"
            {...previewed('POST', withQuery(path`/plugins/${plugin}/actor/skip`, { key: name }), { after: onChange })}
          >
            The message becomes a dead letter, and {name} goes on with its later messages.
          </Action>
        )}
        <Action
          label="Delete"
          title="Delete the actor"
          kind="danger"
          {...previewed('DELETE', url, { after: onChange })}
        >
          This removes the state and the alarms of {name}, and cannot be undone.
        </Action>
      </div>
    </div>
  );
}
