/** An object store on HDFS, through the WebHDFS REST API. */

import { readFile } from 'node:fs/promises';
import type { IncomingMessage } from 'node:http';
import { decodeText } from '../base/text-file.ts';
import { HttpClient } from '../client/http/http-client.ts';
import type { HdfsUrl, RemoteSettings } from '../settings/remote.ts';
import { followNameNodes } from './name-nodes.ts';
import { type Attempt, nullIfMissing, type ObjectStore, readBody, type StoreEntry, StoreError } from './store.ts';
import { type FileSystem, storeOn } from './temporaries.ts';

const REDIRECTS_MAX = 5;
const ERROR_BYTES_MAX = 2_000;

interface Listing {
  readonly partialListing: {
    FileStatuses: { FileStatus: { pathSuffix: string; length: number; modificationTime: number }[] };
  };
  readonly remainingEntries: number;
}

interface Transfer {
  readonly into?: Buffer | undefined;
  /** Goes only to the address of a redirect, because the name node takes no data. */
  readonly upload?: Uint8Array;
  readonly signal?: AbortSignal;
}

async function bodyOf(response: IncomingMessage, into?: Buffer): Promise<Buffer> {
  const { statusCode: status = 0 } = response;
  if (status < 300) return readBody(response, into);
  const text = String(await readBody(response, Buffer.alloc(ERROR_BYTES_MAX)));
  const message = `HTTP ${status}: ${/"message"\s*:\s*"([^"]{0,200})/.exec(text)?.[1] ?? response.statusMessage}`;
  // The 404 of a gateway or of some other web server must not pass for a missing file or an empty folder.
  if (status === 404) throw new StoreError(/FileNotFoundException/.test(text) ? 'missing' : 'rejected', message);
  // A standby name node cannot check a token, and may wrap its refusal in a SecurityException or an InvalidToken.
  if (/StandbyException|RetriableException/.test(text)) throw new StoreError('unavailable', message);
  // The file ends before the range begins, which S3 reports with status 416.
  if (/Offset=\d+ out of the range|Cannot seek after EOF/.test(text)) throw new StoreError('corrupt', message);
  if (/InvalidToken/.test(text))
    throw new StoreError(
      'rejected',
      `${message}; the delegation token has ended, so put a new one in remote.tokenFile`,
    );
  // Every IOException has status 403, including the one for safe mode.
  if (status === 403 && !/AccessControl|Security|Authoriz/.test(text)) throw new StoreError('unavailable', message);
  throw StoreError.ofStatus(status, message);
}

/** The name node redirects to a data node, with the delegation token in the new address. */
function redirectOf({ statusCode = 0, headers: { location } }: IncomingMessage, from: URL): URL | null {
  if (statusCode < 300 || statusCode >= 400 || location === undefined || !URL.canParse(location, from.href))
    return null;
  return new URL(location, from);
}

/** An outside job replaces the file before the token ends, so it is not cached. */
async function loginOf(settings: RemoteSettings): Promise<Record<string, string>> {
  const { 'remote.tokenFile': file, 'remote.token': token, 'remote.user': user } = settings;
  if (file === '') return token ? { delegation: token } : { ...(user && { 'user.name': user }) };
  const text = await readFile(file)
    .then(decodeText)
    .catch(({ code, message }: NodeJS.ErrnoException) => {
      throw new StoreError('rejected', `remote.tokenFile ${file} cannot be read (${code ?? message})`);
    });
  if (text.trim() === '') throw new StoreError('unavailable', `remote.tokenFile ${file} is empty`);
  return { delegation: text.trim() };
}

/** Each call makes one attempt, on the active name node. */
class WebHdfsClient {
  readonly #url: HdfsUrl;
  readonly #settings: RemoteSettings;
  readonly #http = new HttpClient();
  readonly #onActive: ReturnType<typeof followNameNodes>;

  constructor(url: HdfsUrl, settings: RemoteSettings, closed: AbortSignal) {
    this.#url = url;
    this.#settings = settings;
    this.#onActive = followNameNodes(url.hosts, (host, signal) => this.#probe(host, signal));
    closed.addEventListener('abort', () => this.#http.close(closed.reason));
  }

  send(method: string, key: string, query: object, transfer: Transfer = {}): Promise<Buffer> {
    return this.#onActive((host) => this.#sendTo(host, method, key, query, transfer));
  }

  async delete(key: string): Promise<void> {
    await this.send('DELETE', key, { op: 'DELETE' }).catch(nullIfMissing);
  }

  /** Replaces the destination if it exists. */
  async rename(from: string, to: string): Promise<void> {
    const destination = `${decodeURIComponent(this.#url.path)}/${to}`;
    const query = { op: 'RENAME', destination, renameoptions: 'OVERWRITE' };
    const tryRename = async () => !/"boolean"\s*:\s*false/.test(String(await this.send('PUT', from, query)));
    if (await tryRename()) return;
    // An HttpFS gateway ignores `renameoptions`. It answers false if the source is missing or the destination exists.
    await this.send('GET', from, { op: 'GETFILESTATUS' });
    await this.delete(to);
    if (!(await tryRename())) throw new StoreError('unavailable', `HDFS did not rename ${from} to ${to}`);
  }

  /** A standby name node refuses to say whether a folder exists. */
  async #probe(host: string, signal: AbortSignal): Promise<void> {
    const body = await this.#sendTo(host, 'GET', '', { op: 'GETFILESTATUS' }, { signal }).catch(nullIfMissing);
    if (body !== null && !body.includes('"FileStatus"')) throw new Error('it is not a WebHDFS server');
  }

  async #sendTo(host: string, method: string, key: string, query: object, transfer: Transfer): Promise<Buffer> {
    const { into, upload, signal } = transfer;
    const root = `${this.#url.scheme === 'swebhdfs' ? 'https' : 'http'}://${host}/webhdfs/v1${this.#url.path}`;
    const path = key.replace(/[%?#\\]/g, encodeURIComponent);
    const idleMs = this.#settings['remote.timeoutMs'];
    let address = new URL(`${root}/${path}?${new URLSearchParams({ ...query, ...(await loginOf(this.#settings)) })}`);
    for (let redirects = 0; redirects <= REDIRECTS_MAX; redirects++) {
      const data = redirects > 0 && upload && { body: upload, headers: { 'content-type': 'application/octet-stream' } };
      const response = await this.#http.send(address, { method, idleMs, signal, ...data });
      const next = redirectOf(response, address);
      if (next === null) {
        const body = await bodyOf(response, into);
        if (upload === undefined || data) return body;
        throw new StoreError('rejected', `${host} is not a WebHDFS server: it sent no redirect`);
      }
      await readBody(response, Buffer.alloc(0));
      if (next.protocol !== 'https:' && next.protocol !== address.protocol)
        throw new StoreError(
          'rejected',
          `${address.host} redirects to ${next.protocol}//${next.host}, which has no TLS`,
        );
      address = next;
    }
    throw new StoreError('rejected', `${host} redirects more than ${REDIRECTS_MAX} times`);
  }
}

export function webHdfsStore(
  url: HdfsUrl,
  settings: RemoteSettings,
  attempt: Attempt,
  closed: AbortSignal,
): ObjectStore {
  const client = new WebHdfsClient(url, settings, closed);
  const read = (key: string, query: object, into?: Buffer) => attempt(() => client.send('GET', key, query, { into }));
  async function entries(folder: string): Promise<StoreEntry[]> {
    const found: StoreEntry[] = [];
    for (;;) {
      const startAfter = found.at(-1)?.name;
      // HttpFS spells the parameter as the manual does, whereas a name node of Hadoop 3.5 knows it only in lower case.
      const from = startAfter && { startAfter, startafter: startAfter };
      const body = await read(folder, { op: 'LISTSTATUS_BATCH', ...from }).catch(nullIfMissing);
      if (body === null) return found;
      const { partialListing, remainingEntries }: Listing = JSON.parse(body.toString()).DirectoryListing;
      for (const { pathSuffix, length, modificationTime } of partialListing.FileStatuses.FileStatus)
        found.push({ name: pathSuffix, bytes: length, modifiedAt: modificationTime });
      if (remainingEntries === 0) return found;
      if (found.at(-1)?.name === startAfter)
        throw new StoreError('rejected', `the listing of ${folder} does not advance`);
    }
  }
  const files: FileSystem = {
    async writeOnce(temporary, key, upload) {
      try {
        await client.send('PUT', temporary, { op: 'CREATE', overwrite: 'true' }, { upload });
        await client.rename(temporary, key);
      } catch (error) {
        throw nullIfMissing(error) ?? new StoreError('unavailable', `${temporary} was deleted during the upload`);
      }
    },
    get: (key, range, into) =>
      read(key, { op: 'OPEN', ...(range && { offset: String(range[0]), length: String(range[1]) }) }, into),
    entries,
    list: async (folder) => (await entries(folder)).map(({ name }) => name),
    deleteOnce: (key) => client.delete(key),
  };
  return storeOn(files, attempt);
}
