/** An object store on HDFS, through the WebHDFS REST API. */
import { type IncomingMessage, request as plainRequest } from 'node:http';
import { request as secureRequest } from 'node:https';
import { text } from 'node:stream/consumers';
import type { RemoteSettings } from '../../settings/remote.ts';
import { type Attempt, nullIfMissing, type ObjectStore, StoreError } from './store.ts';

interface Listing {
  readonly partialListing: { FileStatuses: { FileStatus: { pathSuffix: string }[] } };
  readonly remainingEntries: number;
}

async function bodyOf(response: Response): Promise<Buffer> {
  const { status } = response;
  const body = Buffer.from(await response.arrayBuffer());
  if (status < 400) return body;
  const text = body.toString('utf8', 0, 2_000);
  const message = `HTTP ${status}: ${/"message"\s*:\s*"([^"]{0,200})/.exec(text)?.[1] ?? response.statusText}`;
  // Every IOException has status 403, including those for safe mode and a standby name node.
  if (status === 403 && !/AccessControl|Security|InvalidToken|Authoriz/.test(text))
    throw new StoreError('unavailable', message);
  throw StoreError.ofStatus(status, message);
}

/** A data node always sends "100 Continue", which `fetch` treats as a protocol error. */
async function upload(url: string, bytes: Uint8Array, signal: AbortSignal): Promise<Response> {
  const options = { method: 'PUT', headers: { 'content-type': 'application/octet-stream' }, signal };
  const response = await new Promise<IncomingMessage>((resolve, reject) => {
    (url.startsWith('https:') ? secureRequest : plainRequest)(url, options, resolve).on('error', reject).end(bytes);
  });
  return new Response(await text(response), { status: response.statusCode ?? 500 });
}

export function webHdfsStore(url: URL, settings: RemoteSettings, attempt: Attempt): ObjectStore {
  const root = `${url.protocol === 'swebhdfs:' ? 'https' : 'http'}://${url.host}/webhdfs/v1${url.pathname.replace(/\/$/, '')}`;
  const { 'remote.token': delegation, 'remote.user': user } = settings;
  const login: Record<string, string> = delegation ? { delegation } : { ...(user && { 'user.name': user }) };
  const locate = (key: string, query: Record<string, string>): string =>
    `${root}/${key}?${new URLSearchParams({ ...query, ...login })}`;
  const send = (method: string, key: string, query: Record<string, string>): Promise<Buffer> =>
    attempt((signal) => fetch(locate(key, query), { method, signal }).then(bodyOf));
  return {
    // The name node gets no data. It redirects to the data node that takes it.
    put: (key, bytes) =>
      attempt(async (signal) => {
        const redirect = await fetch(locate(key, { op: 'CREATE', overwrite: 'true' }), {
          method: 'PUT',
          redirect: 'manual',
          signal,
        });
        await bodyOf(redirect);
        const location = redirect.headers.get('location');
        if (location === null)
          throw new StoreError('rejected', `${url.host} is not a WebHDFS server: it sent no redirect`);
        await upload(location, bytes, signal).then(bodyOf);
      }),
    get: (key, range) =>
      send('GET', key, { op: 'OPEN', ...(range && { offset: String(range[0]), length: String(range[1]) }) }),
    async list(folder) {
      const names: string[] = [];
      for (;;) {
        const startAfter = names.at(-1);
        const body = await send('GET', folder, { op: 'LISTSTATUS_BATCH', ...(startAfter && { startAfter }) }).catch(
          nullIfMissing,
        );
        if (body === null) return names;
        const { partialListing, remainingEntries }: Listing = JSON.parse(body.toString()).DirectoryListing;
        for (const { pathSuffix } of partialListing.FileStatuses.FileStatus) names.push(pathSuffix);
        if (remainingEntries === 0) return names;
      }
    },
    async delete(key) {
      await send('DELETE', key, { op: 'DELETE' });
    },
  };
}
