/** Follows a topic of finished jobs from its end, and starts again after any failure. */

import type { ReaderOptions } from '../consumer/reader.ts';
import { type CallboardError, toError } from '../errors.ts';
import type { ReceivedMessage } from '../received-message.ts';
import { ignore, onAbort, pause } from '../wait.ts';
import type { JobsHost } from './host.ts';

export interface Follower extends Pick<ReaderOptions, 'topic' | 'partitions'> {
  readonly signal: AbortSignal;
  /** Every later record reaches `onMessage`, until this is called again. Null if it has started. */
  onStart(failure: CallboardError | null): void;
  onTimeout(error: CallboardError): void;
  onMessage(message: ReceivedMessage): Promise<void> | undefined;
}

const RETRY_MS = 2_000;
const POLL_MS = 25_000;

export async function follow(
  host: JobsHost,
  { signal, onStart, onMessage, onTimeout, ...source }: Follower,
): Promise<void> {
  const { clock } = host.connection.options.world;
  const onError = (error: CallboardError): void => {
    if (error.code === 'TIMED_OUT') onTimeout(error);
  };
  while (!signal.aborted && !host.closed.aborted) {
    const reader = host.reader({ ...source, from: 'end', onError });
    const leaves = [signal, host.closed].map((one) => onAbort(one, () => void reader.close()));
    try {
      await reader.open({ signal });
      onStart(null);
      for (;;) for (const message of await reader.poll({ waitMs: POLL_MS, signal })) await onMessage(message);
    } catch (error) {
      host.topics.forget(source.topic);
      if (!signal.aborted && !host.closed.aborted) onStart(toError(error));
    } finally {
      for (const leave of leaves) leave();
      await reader.close();
    }
    if (!host.closed.aborted) await pause(clock, RETRY_MS, signal).catch(ignore);
  }
}
