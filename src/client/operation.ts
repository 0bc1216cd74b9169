/**
 * One call of a method that drops messages or removes something. The broker guards, counts and keeps. This gives all of the
 * method's requests the same dry run or undo id, and adds up the impacts in their replies.
 */
import { impactUnknown, OPTIONAL_PREVIEW_MS, sumOfImpacts } from '../model/operations/dependents.ts';
import { type Impact, SEEN_CHARS_MAX } from '../model/operations/impact.ts';
import { newUndoId } from '../model/operations/undo.ts';
import type { DestructiveCallName, ReplyOf, RequestOf } from '../requests/request.ts';
import { CallboardError, invalidOption } from './errors.ts';
import type { CallOptions, DryRunOptions } from './network/call.ts';
import type { ReconnectingConnection } from './network/reconnecting-connection.ts';

/** The options of the methods that drop messages or remove something. */
export interface DestructiveOptions extends DryRunOptions {
  /** Gets the impact, which has the id of the undo. A dry run also passes a value for `seen`. */
  readonly onImpact?: ((impact: Impact, seen: string | undefined) => void) | undefined;
  /** From a dry run. The call then spares the messages that came later, or fails with VERSION_CONFLICT if it cannot. */
  readonly seen?: string | undefined;
  /** Keeps nothing for an undo. Without it, the call fails with UNDO_UNAVAILABLE if the broker lacks the room for one. */
  readonly final?: boolean | undefined;
}

type Request = RequestOf<DestructiveCallName>;

const NOT_REPORTED = impactUnknown({ message: 'the node runs an earlier release' });

export class Operation {
  readonly isDryRun: boolean;
  readonly #connection: ReconnectingConnection;
  readonly #options: DestructiveOptions;
  readonly #undo: string | undefined;
  readonly #seen = new URLSearchParams();
  #impact = sumOfImpacts([]);

  /** @param keeps whether the broker is to keep what the requests remove, in one undo entry. */
  constructor(connection: ReconnectingConnection, options: DestructiveOptions | undefined, keeps: boolean) {
    if (options?.seen !== undefined && !/^([\w.]+=\d+(&|$))+$/.test(options.seen))
      throw invalidOption('seen must be the value that a dry run has given');
    this.#connection = connection;
    this.#options = options ?? {};
    this.isDryRun = Boolean(options?.dryRun);
    this.#undo = keeps ? newUndoId(connection.options.world.random.uuid()) : undefined;
  }

  /** @param isSelected the method has chosen the request's messages with regard to `seen`. */
  async call<R extends Request>(request: R, generation?: number, isSelected = false): Promise<ReplyOf<R['call']>> {
    const { seen, final } = this.#options;
    const mode = { ...(this.isDryRun && { validateOnly: true }), ...(this.#undo && { undo: this.#undo }) };
    const whole = { ...request, ...mode, ...(seen && !isSelected && { seen }), ...(final && { final }) };
    const reply = await this.#connection.call<R>(whole, this.#options, generation);
    const reported: ReplyOf<DestructiveCallName> = reply;
    this.#impact = sumOfImpacts([this.#impact, reported.impact ?? NOT_REPORTED]);
    for (const [name, value] of new URLSearchParams(reported.seen)) this.#seen.set(name, value);
    return reply;
  }

  /** One request for each part of a queue. All are checked first, so that a refusal changes none. */
  async callEach<R extends Request>(requests: readonly R[]): Promise<ReplyOf<R['call']>[]> {
    const isChecked = !this.isDryRun && requests.length > 1;
    if (isChecked) await new Operation(this.#connection, { ...this.#options, dryRun: true }, false).callEach(requests);
    return Promise.all(requests.map((request) => this.call(request, undefined, isChecked)));
  }

  /** Notes where the selection of a dry run has ended. */
  saw(name: string, value: number): void {
    this.#seen.set(name, String(value));
  }

  /** @param amend for a method that knows more than the replies to its requests. */
  finish(amend = (impact: Impact): Impact => impact): Impact {
    const { undo } = this.#impact;
    const impact = { ...amend(this.#impact), ...(undo && { undo }) };
    const seen = this.#seen.toString();
    this.#options.onImpact?.(impact, this.isDryRun && seen !== '' && seen.length <= SEEN_CHARS_MAX ? seen : undefined);
    return impact;
  }
}

/** An operation of one request. */
export async function operate<R extends Request>(
  connection: ReconnectingConnection,
  request: R,
  options: DestructiveOptions | undefined,
  keeps = false,
): Promise<ReplyOf<R['call']> & { readonly impact: Impact }> {
  const operation = new Operation(connection, options, keeps);
  return { ...(await operation.call(request)), impact: operation.finish() };
}

/** For a step of a larger task, which a lack of room for its undo must not stop. */
export const keptIfPossible = <T>(step: (options: Pick<DestructiveOptions, 'final'>) => Promise<T>): Promise<T> =>
  step({}).catch((error) => (error?.code === 'UNDO_UNAVAILABLE' ? step({ final: true }) : Promise.reject(error)));

export const limitsOf = ({ timeoutMs, signal }: CallOptions): CallOptions => ({ timeoutMs, signal });

/** For a count that a real run can do without. Returns the error if `read` fails, unless the call was cancelled. */
export async function tryRead<T>(
  { dryRun, timeoutMs, signal }: DryRunOptions,
  read: (limits: CallOptions) => Promise<T>,
): Promise<T | CallboardError> {
  const briefMs = Math.min(timeoutMs || OPTIONAL_PREVIEW_MS, OPTIONAL_PREVIEW_MS);
  try {
    return await read({ signal, timeoutMs: dryRun ? timeoutMs : briefMs });
  } catch (error) {
    if (error instanceof CallboardError && !signal?.aborted) return error;
    throw error;
  }
}
