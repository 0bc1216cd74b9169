/** Loads the adapter for `remote.url`, and gives it the retry policy. */
import { setTimeout as sleep } from 'node:timers/promises';
import { parseHdfsUrl, type RemoteSettings } from '../settings/remote.ts';
import type { Readers } from './folder.ts';
import { type Attempt, type ObjectStore, StoreError } from './store.ts';

const ATTEMPTS_MIN = 3;
const BACKOFF_MS = 100;
const BACKOFF_MS_MAX = 5_000;

/** Exponential backoff with full jitter, which also answers throttling. */
function retrying(retryMs: number, closed: AbortSignal): Attempt {
  return async (request) => {
    const deadline = performance.now() + retryMs;
    for (let attempt = 1; ; attempt++) {
      closed.throwIfAborted();
      try {
        return await request();
      } catch (error) {
        if (error instanceof StoreError && error.kind !== 'unavailable') throw error;
        const { message } = error as Error;
        // Waiting does not mend a certificate, and would hide the cause from the user.
        if (attempt >= ATTEMPTS_MIN && (performance.now() >= deadline || /certificate/.test(message)))
          throw new StoreError('unavailable', message);
      }
      await sleep(Math.random() * Math.min(BACKOFF_MS * 2 ** attempt, BACKOFF_MS_MAX));
    }
  };
}

/**
 * @param closed cancels all requests and closes the connections.
 * @param readers decides the file modes in a folder.
 * @param retryMs how long a request is retried. A node needs none, because it repeats its work later.
 */
export async function openStore(
  settings: RemoteSettings,
  closed: AbortSignal,
  readers?: Readers,
  retryMs = 0,
): Promise<ObjectStore> {
  const attempt = retrying(retryMs, closed);
  const hdfs = parseHdfsUrl(settings['remote.url']);
  if (hdfs !== undefined) return (await import('./webhdfs.ts')).webHdfsStore(hdfs, settings, attempt, closed);
  const url = new URL(settings['remote.url']);
  if (url.protocol === 's3:') return (await import('./s3.ts')).s3Store(url, settings, attempt, closed);
  return (await import('./folder.ts')).folderStore(url, attempt, readers);
}
