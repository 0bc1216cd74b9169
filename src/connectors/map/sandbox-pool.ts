/** The processes that evaluate JSONata. Connectors take turns, and a further process starts if one has to wait too long. */
import { startWorkerProcess, type WorkerProcess } from '../../../runtime/processes/worker-process.ts';
import { MIB } from '../../model/limits.ts';

const PROCESS_URL = new URL(`./sandbox-process${import.meta.url.slice(-3)}`, import.meta.url);
export const MEMORY_BYTES = 384 * MIB;
const WAIT_MS_MAX = 250;
/** One process stays longer, so that occasional messages do not each start one. */
const IDLE_MS = { spare: 2_000, last: 60_000 };

/** The JSON of each result, or why there is none. */
export type Outcome = string[] | string;
/** The value and the variables as JSON, whether they need spelling.ts, and the numbers that were replaced in them. */
export type SandboxInput = readonly [
  json: string | null,
  variables: string,
  isSpelled?: boolean,
  originals?: readonly (readonly [string, string])[],
];

export interface SandboxRequest {
  readonly expression: string;
  readonly inputs: readonly SandboxInput[];
  readonly deadlineMs: number;
  readonly resultCharsMax: number;
  readonly resultsMax: number;
}

interface Call {
  readonly user: object;
  readonly request: SandboxRequest;
  readonly since: number;
  readonly resolve: (response: Outcome[] | string) => void;
  readonly reject: (error: Error) => void;
}

interface Member {
  readonly process: WorkerProcess<SandboxRequest>;
  state: 'starting' | 'idle' | Call;
  idleTimer?: NodeJS.Timeout;
}

/** Each user has one request at a time, so there are never more processes than users. */
export class SandboxPool {
  readonly #members = new Set<Member>();
  readonly #waiting: Call[] = [];
  #growTimer: NodeJS.Timeout | undefined;
  #startedAt = 0;

  /** Resolves with the outcomes, or with the reason for which the process has ended. */
  evaluate(user: object, request: SandboxRequest): Promise<Outcome[] | string> {
    return new Promise((resolve, reject) => {
      this.#waiting.push({ user, request, since: performance.now(), resolve, reject });
      this.#dispatch();
    });
  }

  /** Fails the user's request, and ends the processes that then have no work. */
  release(user: object): void {
    const error = new Error('the connector has stopped');
    const index = this.#waiting.findIndex((call) => call.user === user);
    if (index >= 0) this.#waiting.splice(index, 1)[0]?.reject(error);
    for (const member of this.#members) {
      const { state } = member;
      if (typeof state === 'object' ? state.user !== user : this.#waiting.length > 0) continue;
      if (typeof state === 'object') state.reject(error);
      this.#end(member);
    }
    this.#dispatch();
  }

  #dispatch(): void {
    clearTimeout(this.#growTimer);
    for (const member of this.#members) {
      const call = member.state === 'idle' && this.#waiting.shift();
      if (!call) continue;
      clearTimeout(member.idleTimer);
      member.state = call;
      member.process.send(call.request);
    }
    const [oldest] = this.#waiting;
    if (oldest === undefined || [...this.#members].some(({ state }) => state === 'starting')) return;
    const leftMs = Math.max(oldest.since, this.#startedAt) + WAIT_MS_MAX - performance.now();
    if (this.#members.size === 0 || leftMs <= 0) this.#start();
    else this.#growTimer = setTimeout(() => this.#dispatch(), leftMs);
  }

  #start(): void {
    const receive = (outcomes: Outcome[]): void => {
      if (typeof member.state === 'object') member.state.resolve(outcomes);
      else this.#startedAt = performance.now();
      const [first] = this.#members;
      member.state = 'idle';
      member.idleTimer = setTimeout(() => this.#end(member), member === first ? IDLE_MS.last : IDLE_MS.spare);
      this.#dispatch();
    };
    const process = startWorkerProcess(PROCESS_URL, MEMORY_BYTES, receive, { isSealed: true });
    const member: Member = { process, state: 'starting' };
    this.#members.add(member);
    void process.ended.then((reason) => {
      clearTimeout(member.idleTimer);
      if (!this.#members.delete(member)) return;
      if (typeof member.state === 'object') member.state.resolve(reason);
      else if (member.state === 'starting')
        this.#waiting.shift()?.reject(new Error(`the process of map failed to start: ${reason}`));
      this.#dispatch();
    });
  }

  #end(member: Member): void {
    this.#members.delete(member);
    member.process.kill('it is idle');
  }
}
