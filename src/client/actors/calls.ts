/** Typed calls of keyed actors: their types, and the object whose methods make them. */

import { strictJson } from '../../base/strict-json.ts';
import { CALL, isHandlerName } from '../../model/components/actor-requests.ts';
import { type OutgoingMessage, withHeader } from '../message.ts';

/** The handlers of actors whose type is not given. */
export type UntypedHandlers = Record<string, (self: never, input?: unknown) => unknown>;

/** What callers use of the type of `defineActors(…)`. The member exists only in the type. */
export interface ActorTypes<State = unknown, On = unknown, Key extends string = string> {
  readonly '~actors': { readonly state: State; readonly on: On; readonly key: Key };
}

/** The type of the key in `send` and `ask`. Actors that have only `on` would refuse such a message, so no real key fits. */
export type MessageKey<On, Receive> = unknown extends On
  ? string
  : unknown extends Receive
    ? 'These actors have no receive handler. Use get(key) or sendTo(key).'
    : string;

/** The arguments of a call: the handler's input, if it takes one, and the options. */
export type CallArguments<Handler, Options> = Handler extends (self: never, ...input: infer Input) => unknown
  ? [...(Input extends [] ? [input?: undefined] : Input), options?: Options]
  : never;

/** Has a method for each handler. It returns `Sent`, or by default resolves with the handler's result. */
export type ActorCalls<On, Options, Sent = undefined> = {
  readonly [Name in keyof On]: (
    ...call: CallArguments<On[Name], Options>
  ) => [Sent, On[Name]] extends [undefined, (...input: never) => infer Result] ? Promise<Awaited<Result>> : Sent;
};

/** The value of a call or of its reply. Unlike in `send`, text is JSON too. @throws TypeError */
export const callValueOf = (value: unknown, name: string): string | null =>
  value === undefined ? null : strictJson(value, name);

export const parseCallValue = (value: Buffer | null): unknown =>
  value?.length ? JSON.parse(String(value)) : undefined;

/** Returns an object with a method for every valid handler name. `call` gets the options with that name's header. */
export function callsOf<Calls, Options extends Pick<OutgoingMessage, 'headers'>>(
  call: (input: unknown, options: Options) => unknown,
): Calls {
  const methodOf = (name: string) => (input: unknown, options?: Options) => {
    if (typeof (options ?? {}) !== 'object') throw new TypeError(`${name}() takes one input, and then its options`);
    return call(input, { ...options, headers: withHeader(options?.headers, CALL, name) } as never);
  };
  const get = (object: object, name: PropertyKey) => (isHandlerName(name) ? methodOf(name) : Reflect.get(object, name));
  return new Proxy({}, { get }) as Calls;
}
