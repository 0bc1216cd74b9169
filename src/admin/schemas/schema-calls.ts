/**
 * Runs schema calls one at a time in a child process, away from the thread that serves logins and health checks. Users
 * take turns, so one user's costly schemas delay another's call by at most one call each.
 */
import { createHash } from 'node:crypto';
import { LRUCache } from 'lru-cache';
import { CallboardError } from '../../client/errors.ts';
import { MIB } from '../../model/limits.ts';
import {
  type RunSchemaCall,
  type SchemaCall,
  type SchemaCallResult,
  SchemaFailure,
  type SchemaFunctionName,
} from '../../schemas/functions.ts';
import type { AdminHost, SchemaProcess } from '../broker.ts';

export const CALL_LIMITS = { timeMs: 10_000, memoryBytes: 256 * MIB };
const START_MS_MAX = 50_000;
const IDLE_MS = 30_000;
/** Calls outlive requests that were aborted, so the port's limits do not bound their number. */
const USER_CALLS_MAX = 128;
/** Each producer and consumer repeats these when it starts, as does a change that lost a race. */
const CACHED_CALLS: readonly SchemaFunctionName[] = ['check', 'compare', 'convertProtobuf'];
const CACHE_CHARS_MAX = 2 * MIB;
const CACHE_ENTRY_CHARS = 200;

interface WaitingCall extends SchemaCall {
  settle(result: Promise<unknown>): void;
}

export class SchemaCalls {
  readonly #start: AdminHost['startSchemaProcess'];
  readonly #limits: typeof CALL_LIMITS;
  /** The next user first. */
  readonly #waiting = new Map<string, WaitingCall[]>();
  /** Results as JSON. */
  readonly #cache = new LRUCache<string, string>({
    maxSize: CACHE_CHARS_MAX,
    sizeCalculation: ({ length }) => CACHE_ENTRY_CHARS + length,
  });
  #process: SchemaProcess | null = null;
  /** Receives the process's next response, or the reason why it ended. */
  #receive: (outcome: SchemaCallResult | string) => void = () => {};
  #idleTimer: NodeJS.Timeout | undefined;
  #isWorking = false;
  #isClosed = false;

  constructor(start: AdminHost['startSchemaProcess'], limits = CALL_LIMITS) {
    this.#start = start;
    this.#limits = limits;
  }

  runnerFor(user: string): RunSchemaCall {
    const run = async (name: SchemaFunctionName, ...args: unknown[]): Promise<unknown> => {
      if (!CACHED_CALLS.includes(name)) return this.#enqueue(user, { name, args });
      const key = createHash('sha256')
        .update(JSON.stringify([name, args]))
        .digest('base64');
      const cached = this.#cache.get(key);
      if (cached !== undefined) return JSON.parse(cached);
      const result = await this.#enqueue(user, { name, args });
      this.#cache.set(key, JSON.stringify(result));
      return result;
    };
    return run as RunSchemaCall;
  }

  close(): void {
    this.#isClosed = true;
    clearTimeout(this.#idleTimer);
    this.#process?.kill('the node is stopping');
  }

  #enqueue(user: string, request: SchemaCall): Promise<unknown> {
    const calls = this.#waiting.get(user) ?? [];
    if (calls.length >= USER_CALLS_MAX)
      throw new CallboardError('OVERLOADED', `${USER_CALLS_MAX} schema jobs of user ${user} are waiting`);
    this.#waiting.set(user, calls);
    return new Promise((settle) => {
      calls.push({ ...request, settle });
      if (!this.#isWorking) void this.#work();
    });
  }

  async #work(): Promise<void> {
    this.#isWorking = true;
    clearTimeout(this.#idleTimer);
    // A user who is added again comes last in this iteration.
    for (const [user, calls] of this.#waiting) {
      const { settle, ...request } = calls.shift() as WaitingCall;
      const result = this.#perform(request);
      settle(result);
      await Promise.allSettled([result]);
      this.#waiting.delete(user);
      if (calls.length > 0) this.#waiting.set(user, calls);
    }
    this.#isWorking = false;
    this.#idleTimer = setTimeout(() => this.#discardProcess('it was idle'), IDLE_MS).unref();
  }

  async #perform(request: SchemaCall): Promise<unknown> {
    if (this.#process === null && !this.#isClosed) await this.#startProcess();
    this.#process?.send(request);
    const outcome = this.#isClosed ? '' : await this.#nextOutcome(this.#limits.timeMs);
    if (this.#isClosed) throw new CallboardError('SHUTTING_DOWN', 'the node is stopping');
    if (typeof outcome === 'string') throw new SchemaFailure(`it is too complex: ${outcome}`);
    if (outcome.error !== undefined) throw new SchemaFailure(outcome.error);
    return outcome.result;
  }

  async #startProcess(): Promise<void> {
    const forward = (outcome: SchemaCallResult | string): void => {
      if (this.#process !== child) return;
      if (typeof outcome === 'string') this.#process = null;
      this.#receive(outcome);
    };
    const child = await this.#start(this.#limits.memoryBytes, forward);
    this.#process = child;
    if (this.#isClosed) this.close();
    void child.ended.then(forward);
    const outcome = await this.#nextOutcome(START_MS_MAX);
    if (typeof outcome === 'string')
      throw new CallboardError('UNAVAILABLE', `the process for schemas did not start: ${outcome}`);
  }

  #nextOutcome(timeoutMs: number): Promise<SchemaCallResult | string> {
    return new Promise((resolve) => {
      const timer = setTimeout(() => this.#process?.kill(`it took more than ${timeoutMs} ms`), timeoutMs);
      this.#receive = (outcome) => {
        clearTimeout(timer);
        resolve(outcome);
      };
    });
  }

  #discardProcess(reason: string): void {
    this.#process?.kill(reason);
    this.#process = null;
  }
}
