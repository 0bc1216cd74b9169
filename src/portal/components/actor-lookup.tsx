/** Lists the keyed actors of a plugin, and shows the state and alarm of each. */
import { useEffect, useState } from 'preact/hooks';
import type { ActorPage, ListedActor } from '../../client/operations/actors.ts';
import { type ActorSnapshot, actorTopicsOf } from '../../model/keyed-actors.ts';
import type { PluginStatus } from '../../model/plugins.ts';
import { path, request, useApi, withQuery } from '../api.ts';
import { bytes, plural, time } from '../format.ts';
import { Card, Empty, Facts, Pending } from './layout.tsx';
import { Rows } from './table.tsx';

/** Shows nothing unless a plugin has keyed actors. */
export function ActorLookup() {
  const { items = [] } = useApi<{ items: PluginStatus[] }>('/plugins?limit=500').data ?? {};
  const names = new Set(
    items.flatMap(({ name, consumes }) => (consumes.includes(actorTopicsOf(name).inbox) ? name : [])),
  );
  const [search, setSearch] = useState<{ plugin: string; prefix: string; count: number }>();
  if (names.size === 0) return null;
  const submit = (event: SubmitEvent): void => {
    event.preventDefault();
    const form = new FormData(event.target as HTMLFormElement);
    setSearch({
      plugin: String(form.get('plugin')),
      prefix: String(form.get('prefix')),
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
        <button type="submit">List</button>
      </form>
      {search && <ActorList key={search.count} {...search} />}
    </Card>
  );
}

/** Each page reads the whole state topic, so it is loaded only on demand. */
function ActorList({ plugin, prefix }: { plugin: string; prefix: string }) {
  const [cursors, setCursors] = useState<readonly string[]>([]);
  const [{ page, error }, setLoaded] = useState<{ page?: ActorPage; error?: Error }>({});
  useEffect(() => {
    const controller = new AbortController();
    const url = withQuery(path`/plugins/${plugin}/actors`, { prefix, after: cursors.at(-1) });
    setLoaded({});
    request<ActorPage>('GET', url, undefined, controller.signal).then(
      (page) => setLoaded({ page }),
      (error) => controller.signal.aborted || setLoaded({ error }),
    );
    return () => controller.abort();
  }, [cursors]);
  if (page === undefined) return <Pending error={error} />;
  const { items, next, complete } = page;
  const stateOf = (key: string) => <Actor url={withQuery(path`/plugins/${plugin}/actor`, { key })} />;
  return (
    <>
      {!complete && (
        <>
          <p class="notice warn">
            <strong>Incomplete.</strong> Not all of the state could be read in time. An exact key is always found.
          </p>
          {prefix && stateOf(prefix)}
        </>
      )}
      <Rows<ListedActor>
        rows={items}
        rowKey={({ key }) => key}
        detail={({ key }) => stateOf(key)}
        empty={<Empty title={prefix ? `No actors whose key starts with “${prefix}”` : 'No actors'} />}
        columns={[
          ['Key', ({ key }) => key, 'wide'],
          ['Size', (actor) => bytes(actor.bytes), 'number'],
          ['Last change', ({ changedAt }) => time(changedAt)],
        ]}
      />
      {(next !== null || cursors.length > 0) && (
        <footer>
          <span>Page {cursors.length + 1}</span>
          <button type="button" disabled={cursors.length === 0} onClick={() => setCursors(cursors.slice(0, -1))}>
            Previous
          </button>
          <button type="button" disabled={next === null} onClick={() => setCursors([...cursors, next as string])}>
            Next
          </button>
        </footer>
      )}
    </>
  );
}

function Actor({ url }: { url: string }) {
  const { data, error } = useApi<ActorSnapshot>(url);
  if (error || !data) return <Pending error={error} />;
  const { state, alarmAt, version, retry } = data;
  return (
    <Facts
      of={[
        ['State', <pre key="state">{JSON.stringify(state, null, 2)}</pre>],
        ['Alarm', alarmAt === null ? 'None' : time(alarmAt)],
        ['Version', String(version)],
        ['Retry', retry ? `${plural(retry.waiting, 'message')} waiting: ${retry.error}` : 'None'],
      ]}
    />
  );
}
