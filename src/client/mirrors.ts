/** Manages mirrors: continuous copies of another cluster's topics with the same offsets. */

import type { MirrorPreview, MirrorResults } from '../model/mirror/reports.ts';
import { type MirrorAction, type MirrorOptions, type MirrorSpec, SPEC_NAMES } from '../model/mirror/spec.ts';
import { sumOfImpacts } from '../model/operations/dependents.ts';
import { type Impact, NO_IMPACT } from '../model/operations/impact.ts';
import { COMMITTING } from '../requests/calls/mirrors.ts';
import { CallboardError, toError } from './errors.ts';
import type { CallOptions } from './network/call.ts';
import type { ReconnectingConnection } from './network/reconnecting-connection.ts';
import { callOptions, checkOptions } from './option-check.ts';

export interface MirrorCallOptions extends CallOptions {
  /** Called about twice a second while the command runs, with what it is doing. */
  readonly onProgress?: (doing: string) => void;
}

const TIMEOUT_MS = 30_000;
/** These actions and options read whole topics, so by default they take as long as they need. */
const isUnlimited = (
  action: MirrorAction,
  { trial, rewind }: MirrorOptions['promote'] & MirrorOptions['resume'],
): boolean => action === 'verify' || action === 'reverse' || trial === true || rewind === true;
/** These are repeated after a failover. */
const REPEATABLE: readonly MirrorAction[] = ['list', 'status', 'verify', 'promote', 'pause', 'resume'];
const RETRY_MS = 200;
const REVERSE_NAMES = [...SPEC_NAMES, 'discard', 'skipSchemas'];

/** Each method's `timeoutMs` limits the whole command. A promotion that has not begun by then does not happen. */
export class MirrorAdmin {
  readonly #connection: ReconnectingConnection;

  /** Use `client.admin().mirrors` instead. */
  constructor(connection: ReconnectingConnection) {
    this.#connection = connection;
  }

  /** Lists the mirrors. */
  list(options: CallOptions = {}) {
    return this.#run('list', '', options, []);
  }

  /** Returns a mirror's state and the progress of its topics. */
  status(name: string, options: CallOptions = {}) {
    return this.#run('status', name, options, []);
  }

  /** @throws CallboardError if the source cannot be read, or TOPIC_EXISTS. Nothing has changed then. */
  create(name: string, options: MirrorSpec & MirrorCallOptions) {
    return this.#run('create', name, options, SPEC_NAMES);
  }

  /** Makes this cluster follow the topics that `from` has promoted from it. Records that only it has are set aside. */
  reverse(name: string, options: Omit<MirrorOptions['reverse'], 'dryRun'> & MirrorCallOptions) {
    return this.#run('reverse', name, options, REVERSE_NAMES);
  }

  /** The dry run of {@link reverse}. There is no mirror yet, so it has no status. */
  async previewReverse(name: string, options: Omit<MirrorOptions['reverse'], 'dryRun'> & MirrorCallOptions) {
    const given = { ...options, dryRun: true };
    return (await this.#run('reverse', name, given, [...REVERSE_NAMES, 'dryRun'])) as MirrorPreview;
  }

  /** Replaces the given members of the mirror's definition. */
  alter(name: string, options: Partial<MirrorSpec> & MirrorCallOptions) {
    return this.#run('alter', name, options, SPEC_NAMES);
  }

  /** Stops copying until {@link resume}. */
  pause(name: string, options: CallOptions = {}) {
    return this.#run('pause', name, options, []);
  }

  /** Also tries stopped partitions again, and ends a rehearsal. */
  resume(name: string, options: MirrorOptions['resume'] & MirrorCallOptions = {}) {
    return this.#run('resume', name, options, ['skipMissing', 'rewind', 'dryRun']);
  }

  /** Compares the offsets and checksums of both sides. */
  verify(name: string, options: MirrorOptions['verify'] & MirrorCallOptions = {}) {
    return this.#run('verify', name, options, ['topics']);
  }

  /** Waits until the topics have caught up with a source that no longer grows, and makes them writable. */
  promote(name: string, options: MirrorOptions['promote'] & MirrorCallOptions = {}) {
    return this.#run('promote', name, options, ['topics', 'force', 'idleMs', 'trial', 'dryRun']);
  }

  /** Deletes the mirror. */
  delete(name: string, options: MirrorOptions['delete'] & CallOptions = {}) {
    return this.#run('delete', name, options, ['topics', 'discard', 'dryRun']);
  }

  async #run<A extends MirrorAction>(
    action: A,
    name: string,
    given: MirrorCallOptions,
    names: readonly string[],
  ): Promise<MirrorResults[A]> {
    const rules = callOptions(['onProgress', ...names].join(' '), { strict: true });
    checkOptions(this.#connection.reporter, `admin.mirrors.${action}()`, given, rules);
    const {
      signal,
      onProgress,
      timeoutMs = isUnlimited(action, Object(given)) ? Infinity : TIMEOUT_MS,
      ...options
    } = given ?? {};
    const deadline = performance.now() + timeoutMs;
    const limits = { ...(signal && { signal }), timeoutMs: Math.min(timeoutMs, TIMEOUT_MS) };
    const first = { call: 'mirror', action, name, options: JSON.stringify(options) } as const;
    let ofConsumers: Impact = NO_IMPACT;
    for (let job: string | undefined; ; ) {
      try {
        const request = job === undefined ? first : ({ ...first, action: 'wait', options: '{}', job } as const);
        const reply = await this.#connection.call(request, limits);
        ofConsumers = reply.impact ?? ofConsumers;
        const result = JSON.parse(reply.result ?? 'null');
        if (action === 'delete' && result?.impact) result.impact = sumOfImpacts([ofConsumers, result.impact]);
        if (reply.result !== undefined) return result;
        job = reply.job;
        onProgress?.(reply.progress ?? '');
        if (performance.now() > deadline && reply.progress !== COMMITTING)
          throw new CallboardError(
            'TIMED_OUT',
            `mirror ${action} has not finished after ${timeoutMs} ms: ${reply.progress}`,
          );
      } catch (error) {
        if (!toError(error).retryable || !REPEATABLE.includes(action) || performance.now() > deadline) throw error;
        job = undefined;
        await new Promise((resolve) => setTimeout(resolve, RETRY_MS));
      }
    }
  }
}
