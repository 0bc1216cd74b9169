/** What a handler has done, once it has returned: the actor's new record, and the messages to commit with it. */
import type { ReceivedMessage } from '../../client/received-message.ts';
import { REQUEST_ID } from '../../model/components/actor-requests.ts';
import { type ActorRecord, STATE_BYTES_MAX } from '../../model/components/keyed-actors.ts';
import type { Draft } from '../worker/publisher.ts';
import { ACTOR_BYTES } from './memory.ts';
import { awaitsReply, type Reply } from './outputs.ts';
import type { KeyedTools } from './tools.ts';
import { type Trace, withAlarmTraces, withTrace } from './trace.ts';
import type { Turn } from './turn.ts';

/** Estimates of what a named alarm and a kept reply take in the store, apart from the reply's value. */
const [ALARM_BYTES, KEPT_REPLY_BYTES] = [64, 256];

export interface Outcome {
  readonly record: ActorRecord;
  readonly outgoing: readonly (Draft | Reply)[];
  readonly replied: Buffer | null;
  /** An estimate of the further memory that it takes. */
  readonly grownBytes: number;
}

export const requestIdOf = (message: ReceivedMessage): string | undefined =>
  message.headers.length === 0 ? undefined : message.header(REQUEST_ID) || undefined;

const sizeOf = (key: string, { version, state, extra }: ActorRecord): number =>
  version === 0 ? 0 : ACTOR_BYTES + key.length + state.length + ALARM_BYTES * (extra?.alarms?.length ?? 0);

/** Ends the turn. @throws if the state or the reply cannot be stored. */
export function outcomeOf(
  tools: KeyedTools,
  message: ReceivedMessage,
  before: ActorRecord,
  turn: Turn,
  trace: Trace | undefined,
): Outcome {
  const { key, replied = null, drafts } = turn;
  let record = turn.finish();
  if (trace !== undefined || record.extra?.traces) record = withAlarmTraces(record, before, trace?.headers);
  const outgoing: (Draft | Reply)[] = drafts.map((draft) =>
    trace === undefined ? draft : { ...draft, headers: withTrace(draft.headers, trace.headers) },
  );
  if (turn.replied !== undefined || awaitsReply(tools, message))
    outgoing.push({ request: message, key, value: replied, trace: trace?.headers });
  const keptBytes = requestIdOf(message) === undefined ? undefined : (replied?.length ?? 0);
  if (keptBytes !== undefined && keptBytes > STATE_BYTES_MAX)
    throw new RangeError(`the reply has ${keptBytes} bytes; with a request id the limit is ${STATE_BYTES_MAX}`);
  // The store has the reply in Base64.
  const replyBytes = keptBytes === undefined ? 0 : KEPT_REPLY_BYTES + Math.ceil((4 * keptBytes) / 3);
  return { record, outgoing, replied, grownBytes: sizeOf(key, record) - sizeOf(key, before) + replyBytes };
}
