/** Looks up a keyed actor of a plugin, and shows its state and alarm. */
import { useState } from 'preact/hooks';
import { type ActorSnapshot, actorTopicsOf } from '../../model/keyed-actors.ts';
import type { PluginStatus } from '../../model/plugins.ts';
import { path, useApi, withQuery } from '../api.ts';
import { plural, time } from '../format.ts';
import { Card, Facts, Pending } from './layout.tsx';

/** Shows nothing unless a plugin has keyed actors. */
export function ActorLookup() {
  const { items = [] } = useApi<{ items: PluginStatus[] }>('/plugins').data ?? {};
  const names = new Set(
    items.flatMap(({ name, consumes }) => (consumes.includes(actorTopicsOf(name).inbox) ? name : [])),
  );
  const [url, setUrl] = useState<string>();
  if (names.size === 0) return null;
  const submit = (event: SubmitEvent): void => {
    event.preventDefault();
    const form = new FormData(event.target as HTMLFormElement);
    setUrl(withQuery(path`/plugins/${String(form.get('plugin'))}/actor`, { key: form.get('key') }));
  };
  return (
    <Card title="Keyed actors">
      <form class="toolbar" onSubmit={submit}>
        <select name="plugin" aria-label="Plugin">
          {[...names].map((name) => (
            <option key={name}>{name}</option>
          ))}
        </select>
        <input name="key" aria-label="Key" placeholder="Key" required />
        <button type="submit">Show</button>
      </form>
      {url && <Actor key={url} url={url} />}
    </Card>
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
