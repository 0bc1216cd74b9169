/** Finds the messages of a topic by key, message id and time. */

import { useState } from 'preact/hooks';
import { path, withQuery } from '../api.ts';
import { TimeInput } from '../components/field.tsx';
import { Card, Empty } from '../components/layout.tsx';
import { useUrlState } from '../url-state.ts';
import { MessageResults } from './results.tsx';

export function MessageLookup({ topic, indexed }: { topic: string; indexed: boolean }) {
  const [key, setKey] = useUrlState('key');
  const [messageId, setMessageId] = useUrlState('messageId');
  const [since, setSince] = useUrlState('since');
  const [until, setUntil] = useUrlState('until');
  const [version, setVersion] = useState(0);
  const times = { since: since && Date.parse(since), until: until && Date.parse(until) + 999 };
  const url = withQuery(path`/topics/${topic}/lookup`, { key, messageId, ...times });
  function submit(event: Event): void {
    event.preventDefault();
    const form = new FormData(event.target as HTMLFormElement);
    const setters = { key: setKey, messageId: setMessageId, since: setSince, until: setUntil };
    for (const [name, set] of Object.entries(setters)) set(String(form.get(name)));
    setVersion(version + 1);
  }
  return (
    <Card>
      <form class="toolbar" onSubmit={submit}>
        <input name="key" defaultValue={key} aria-label="Key" placeholder="Key" />
        <input name="messageId" defaultValue={messageId} aria-label="Message id" placeholder="Message id" />
        <TimeInput name="since" value={since} label="Earliest time" />
        to
        <TimeInput name="until" value={until} label="Latest time" />
        <button type="submit">Find</button>
      </form>
      {version > 0 || key || messageId || since || until ? (
        <MessageResults url={url} version={version} />
      ) : (
        <Empty title="Find messages by key, id or time" command={`callboard find ${topic} --key KEY`}>
          {indexed
            ? 'This topic has a key index.'
            : 'This topic will be scanned. The keyIndex setting makes lookups faster.'}
        </Empty>
      )}
    </Card>
  );
}
