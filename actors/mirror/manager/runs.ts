/** Runs actions that may outlast a request. The client asks again for as long as it wants the outcome. */
import { fault } from '../../../src/model/faults.ts';
import { COMMITTING } from '../../../src/requests/calls/mirrors.ts';
import type { ReplyOf } from '../../../src/requests/request.ts';
import type { Task } from '../../messaging/task.ts';
import { freshUuid } from '../../uuid.ts';
import { MirrorError, type MirrorHost } from '../host.ts';

export interface Run {
  /** Reports progress. Throws if the client has stopped waiting. */
  proceed(doing: string): void;
  /** Precedes the step that has an effect. Returns while a request is waiting, whose client then stays for the outcome. */
  commit(): Task;
}

interface Running {
  progress: string;
  /** On the monotonic clock. */
  wantedUntil: number;
  isAwaited: boolean;
  outcome: ReturnType<MirrorHost['spawn']> | null;
}

/** A request waits this long for its action. */
const POLL_MS = 500;
/** The time that a client has for its next request. It allows for a stall of the client, the network or this node. */
const GRACE_MS = 10_000;
const AWAITED_CHECK_MS = 10;
const KEPT_MS = 60_000;
const RUNS_MAX = 256;

export class Runs {
  readonly #host: MirrorHost;
  readonly #runs = new Map<string, Running>();

  constructor(host: MirrorHost) {
    this.#host = host;
  }

  *start(make: (run: Run) => Task<unknown>): Task<ReplyOf<'mirror'>> {
    const { context } = this.#host;
    for (const [id, { wantedUntil }] of this.#runs)
      if (wantedUntil + KEPT_MS < context.monotonic()) this.#runs.delete(id);
    if (this.#runs.size >= RUNS_MAX) throw new MirrorError(fault('OVERLOADED', 'too many mirror commands are running'));
    const id = freshUuid(context.random);
    const running: Running = {
      progress: 'starting',
      wantedUntil: context.monotonic() + POLL_MS,
      isAwaited: true,
      outcome: null,
    };
    const proceed = (doing: string): void => {
      if (context.monotonic() > running.wantedUntil + GRACE_MS)
        throw new MirrorError(fault('UNAVAILABLE', 'the command was abandoned, because its client stopped waiting'));
      running.progress = doing;
    };
    const host = this.#host;
    function* commit(): Task {
      for (; !running.isAwaited; yield* host.sleep(AWAITED_CHECK_MS)) proceed(running.progress);
      running.progress = COMMITTING;
    }
    this.#runs.set(id, running);
    running.outcome = this.#host.spawn(make({ proceed, commit }));
    return yield* this.wait(id);
  }

  *wait(id: string): Task<ReplyOf<'mirror'>> {
    const running = this.#runs.get(id);
    if (!running?.outcome) throw new MirrorError(fault('UNAVAILABLE', 'a failover has interrupted the command'));
    running.wantedUntil = this.#host.context.monotonic() + POLL_MS;
    running.isAwaited = true;
    const finished = yield* running.outcome(POLL_MS);
    running.isAwaited = false;
    if (finished === undefined) return { call: 'mirror', progress: running.progress, job: id };
    this.#runs.delete(id);
    if (finished.outcome instanceof MirrorError) throw finished.outcome;
    return { call: 'mirror', result: JSON.stringify(finished.outcome) };
  }
}
