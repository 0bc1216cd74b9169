/** Hides a change of leader from clients, which would report it to the application or pause for seconds. */
import { RocketmqError } from '../../src/protocols/rocketmq/errors.ts';
import type { Task } from '../messaging/task.ts';
import { attempt } from './outcomes.ts';
import type { SessionServices } from './session-services.ts';

/** Below the clients' default timeout of 3 s. */
const PATIENCE_MS = 2_000;
const RETRY_MS = 50;

/** The task must be safe to repeat. */
export function* acrossLeaders<T>(session: SessionServices, start: () => Task<T>): Task<T> {
  const { connection } = session;
  for (const deadline = connection.context.monotonic() + PATIENCE_MS; ; yield* session.sleep(RETRY_MS)) {
    const outcome = yield* attempt(start());
    if (!(outcome instanceof RocketmqError)) return outcome;
    const mayMove = outcome.kind === 'unavailable' && connection.services.metadata.clustered;
    if (!mayMove || connection.context.monotonic() >= deadline) throw outcome;
  }
}
