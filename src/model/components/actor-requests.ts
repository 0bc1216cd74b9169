/** What callers and operators ask of keyed actors, beyond plain messages. Part of the data format. */
import { REPLY_KEY_PREFIX } from './keyed-actors.ts';

/** A message in the inbox with this header is a typed call. The header names the handler, and the value is its input as JSON. */
export const CALL = 'actor-call';
export const HANDLER_NAME_HELP =
  'up to 64 letters, digits, _, $, . or -, other than then, toJSON and the members of Object.prototype';

/** JavaScript looks the excluded names up on any object, so a caller's object cannot have methods of those names. */
export const isHandlerName = (name: unknown): name is string =>
  typeof name === 'string' && /^[\w$.-]{1,64}$/.test(name) && !(name in {}) && name !== 'then' && name !== 'toJSON';

/** A message with this header is handled once for each actor and id. A repeat gets the first reply. */
export const REQUEST_ID = 'actor-request-id';
export const REQUEST_ID_CHARS_MAX = 256;
/** The default of `keepRepliesFor`. */
export const KEEP_REPLIES_MS = 3_600_000;
/** A reply has this header if it repeats an earlier one. */
export const REPLY_REPEATED = 'reply-repeated';
/** A reply has this header beside `reply-error` if the request itself was refused, so that trying again would not help. */
export const REPLY_REFUSED = 'reply-refused';

/** The value of a record of the state topic that remembers a request. */
export interface KeptReply {
  /** In the partition's steady time. */
  readonly until: number;
  /** Of the request's value, and of the handler's name in a typed call. */
  readonly checksum: number;
  /** Base64. */
  readonly value: string | null;
  /** Set if the handler threw an UnrecoverableError. */
  readonly error?: string | undefined;
}

export const replyKeyOf = (actor: string, requestId: string): string =>
  REPLY_KEY_PREFIX + JSON.stringify([actor, requestId]);

/** The actor to which a key of the state topic belongs. */
export const ownerOfEntry = (key: string): string =>
  key.startsWith(REPLY_KEY_PREFIX) ? JSON.parse(key.slice(REPLY_KEY_PREFIX.length))[0] : key;

/**
 * The JSON value of a message in the control topic, whose key names the actor. It takes effect between two handlers, ahead
 * of the messages that wait. A message that waits for a retry is then tried at once.
 */
export type ActorChange =
  | {
      readonly op: 'set';
      /** If absent, the actor must exist, and keeps its state. */
      readonly state?: unknown;
      /** The shape of `state`. Default: the code's version. It is required if the stored state is older. */
      readonly version?: number;
      /** The change is refused unless the present state equals this. */
      readonly ifState?: unknown;
      /** Sets an alarm to a time in Unix ms, or clears it. */
      readonly alarm?: { readonly name?: string; readonly at: number | null };
    }
  /** Removes the state and the alarms. */
  | { readonly op: 'delete' }
  /** Makes the message or alarm that is being retried a dead letter. */
  | { readonly op: 'skip' }
  /** Stores the state in the shape of the running code. */
  | { readonly op: 'migrate' };

export const NOTHING_TO_SKIP = 'the actor is not retrying a message or an alarm';

/** The JSON value of the reply to a change. */
export interface ActorChanged {
  /** Whether the actor had a state before. */
  readonly existed: boolean;
  /** How many messages still wait for the actor. */
  readonly waiting: number;
}

/** An older change is refused, so that neither an outage nor a reset or a restore applies it long after it was meant. */
export const CHANGE_VALID_MS = 60_000;
