/** Calls the admin API, and keeps a component's data current while the tab is visible. */
import { useEffect, useState } from 'preact/hooks';
import type { Impact } from '../model/operations/impact.ts';

export class RequestError extends Error {
  readonly status: number;
  readonly code: string | undefined;
  readonly hint: string | undefined;

  constructor(status: number, { code, message, hint }: { code?: string; message: string; hint?: string }) {
    super(message);
    this.status = status;
    this.code = code;
    this.hint = hint;
  }
}

const POLL_MS = 2_000;
const changes = new EventTarget();

/** Reloads all data on the page. */
export const refresh = (): void => void changes.dispatchEvent(new Event('change'));

/** Calls `listener` after each request that can be undone, until the returned function is called. */
export function onUndoable(listener: (id: string) => void): () => void {
  const handle = (event: Event): void => listener((event as CustomEvent<string>).detail);
  changes.addEventListener('undoable', handle);
  return () => changes.removeEventListener('undoable', handle);
}

/** A template tag that escapes the values as path segments. */
export const path = (parts: TemplateStringsArray, ...values: (string | number)[]): string =>
  String.raw(parts, ...values.map(encodeURIComponent));

/** Leaves out empty parameters. */
export function withQuery(url: string, parameters: object): string {
  const given = Object.entries(parameters).filter(([, value]) => value !== undefined && value !== '');
  return `${url}${url.includes('?') ? '&' : '?'}${new URLSearchParams(given)}`;
}

/** What the latest dry run has seen. It goes with the same request until that succeeds, or is refused for going beyond it. */
let lastDryRun: { readonly request: string; readonly seen: string } | undefined;

let isFinal = false;

/** The requests of `run` keep nothing for an undo. */
export function withoutUndo(run: () => Promise<void>): Promise<void> {
  isFinal = true;
  return run().finally(() => {
    isFinal = false;
  });
}

export async function request<T>(
  method: string,
  url: string,
  body?: unknown,
  signal?: AbortSignal,
  condition?: object,
): Promise<T> {
  const token = sessionStorage.getItem('token');
  const isDryRun = /[?&]dryRun=true/.test(url) || Object(body).dryRun === true;
  const identity = JSON.stringify([method, url.replace(/[?&]dryRun=true/, ''), { ...Object(body), dryRun: undefined }]);
  const seen = !isDryRun && lastDryRun?.request === identity && lastDryRun.seen;
  const response = await fetch(url.startsWith('/registry/') ? `.${url}` : `api/v1${url}`, {
    method,
    signal,
    body: JSON.stringify(body),
    headers: {
      ...(body !== undefined && { 'content-type': 'application/json' }),
      ...(token && { authorization: `Bearer ${token}` }),
      ...(seen && { 'callboard-seen': seen }),
      ...(isFinal && { 'callboard-final': 'true' }),
      ...condition,
    },
  }).catch(() => {
    throw new RequestError(0, { message: 'The node cannot be reached.' });
  });
  const marks = response.headers.get('callboard-seen');
  if (marks !== null) lastDryRun = { request: identity, seen: marks };
  const undo = response.headers.get('callboard-undo');
  if (undo !== null) changes.dispatchEvent(new CustomEvent('undoable', { detail: undo }));
  if (seen && response.ok) lastDryRun = undefined;
  if (response.ok) return response.status === 204 ? (undefined as T) : response.json();
  if (response.status === 401 && token !== null && token === sessionStorage.getItem('token')) {
    sessionStorage.removeItem('token');
    refresh();
  }
  const failure = await response
    .json()
    .catch(() => ({ message: `The request failed with status ${response.status}.` }));
  if (seen && failure.error?.code === 'VERSION_CONFLICT') lastDryRun = undefined;
  throw new RequestError(response.status, failure.error ?? failure);
}

/** The request of a Create dialog, which never replaces an object. */
export const createNew = (method: string, url: string, body: object) =>
  request(method, url, body, undefined, { 'if-none-match': '*' });

/** The request of an Edit dialog. It is refused if the object has changed since the dialog opened. */
export const editSeen = (method: string, url: string, body: object, version: string | undefined) =>
  request(method, url, body, undefined, version ? { 'if-match': `"${version}"` } : {});

/** Sends a request as a dry run. A node that has none for the route refuses it. */
export const dryRun = (method: string, url: string, body?: object): Promise<{ impact?: Impact }> =>
  method === 'DELETE'
    ? request(method, withQuery(url, { dryRun: true }))
    : request(method, url, { ...body, dryRun: true });

/** The props of an `Action` that sends one request, and shows its impact first. `after` follows a success. */
export const previewed = (
  method: string,
  url: string,
  { body, after }: { body?: object; after?: () => void } = {},
) => ({
  dryRun: () => dryRun(method, url, body),
  run: () => request(method, url, body).then(after),
});

export interface Loaded<T> {
  /** The last response. It stays while a newer one loads or fails. */
  readonly data?: T;
  /** The URL that `data` came from. */
  readonly url?: string;
  readonly error?: RequestError;
}

/** @param url null loads nothing. */
export function useApi<T>(url: string | null, pollMs = POLL_MS): Loaded<T> {
  const [state, setState] = useState<Loaded<T>>({});
  useEffect(() => {
    if (url === null) return;
    let latest = 0;
    let timer = 0;
    const load = async (): Promise<void> => {
      clearTimeout(timer);
      if (document.hidden && latest > 0) return;
      const attempt = ++latest;
      const result: Loaded<T> = await request<T>('GET', url).then(
        (data) => ({ data, url, error: undefined }),
        (error) => ({ error }),
      );
      if (attempt !== latest) return;
      setState((before) => ({ ...before, ...result }));
      // Repeating a denied request would fill the audit log.
      if (![401, 403].includes(result.error?.status ?? 0)) timer = window.setTimeout(load, pollMs);
    };
    void load();
    changes.addEventListener('change', load);
    document.addEventListener('visibilitychange', load);
    return () => {
      latest++;
      clearTimeout(timer);
      changes.removeEventListener('change', load);
      document.removeEventListener('visibilitychange', load);
    };
  }, [url, pollMs]);
  return state;
}
