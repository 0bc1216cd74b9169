/** Downloads every match of a list. The node streams them, and the browser writes them straight to a file. */
import { useState } from 'preact/hooks';
import type { DownloadProgress } from '../../admin/routes/downloads.ts';
import { useApi, withQuery } from '../api.ts';
import { count } from '../format.ts';

const POLL_MS = 500;

/** Submits a form into a hidden frame. The frame stays empty, unless the node responds with an error. */
function start(list: string, id: string, onRefused: () => void): void {
  const frame = Object.assign(document.createElement('iframe'), { name: id, hidden: true });
  const action = withQuery('api/v1/downloads', { list, id });
  const form = Object.assign(document.createElement('form'), { method: 'post', action, target: id });
  const value = sessionStorage.getItem('token') ?? '';
  form.append(Object.assign(document.createElement('input'), { type: 'hidden', name: 'token', value }));
  document.body.append(frame, form);
  frame.addEventListener('load', () => frame.contentDocument?.URL !== 'about:blank' && onRefused());
  form.submit();
  form.remove();
}

function Progress({ id, isRefused }: { id: string; isRefused: boolean }) {
  const [hasEnded, setEnded] = useState(false);
  // Behind a load balancer, only some of the requests reach the node that has the download.
  const { data, error } = useApi<DownloadProgress>(hasEnded ? null : `/downloads/${id}`, POLL_MS);
  if (!hasEnded && data && data.state !== 'running') setEnded(true);
  if (data?.state === 'complete') return <>Saved {count(data.count)}</>;
  if (data?.state === 'failed' || isRefused)
    return <>The download is incomplete: {data?.error ?? (isRefused ? 'the node refused it' : 'it was stopped')}.</>;
  return <>{error || !data ? 'Your browser shows the progress.' : `Downloading… ${count(data.count)} so far`}</>;
}

/** @param list the URL of a list that the API can download, with the search and without a cursor. */
export function Download({ list, label }: { list: string; label: string }) {
  const [started, setStarted] = useState<{ id: string; list: string }>();
  const [refused, setRefused] = useState('');
  function download(): void {
    const id = Math.random().toString(36).slice(2);
    setStarted({ id, list });
    start(list, id, () => setRefused(id));
  }
  return (
    <>
      <small role="status">
        {started?.list === list && <Progress key={started.id} id={started.id} isRefused={refused === started.id} />}
      </small>
      <button type="button" onClick={download}>
        {label}
      </button>
    </>
  );
}
