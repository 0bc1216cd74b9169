/** Redrives a changed copy of a dead letter. It is published like any message, so schemas and interceptors apply to it. */
import { type Static, type TObject, Type } from '@sinclair/typebox';
import { isJson } from '../../base/json.ts';
import { toError } from '../../client/errors.ts';
import type { OutgoingMessage } from '../../client/message.ts';
import type { DeadLetter } from '../../client/queue/dead-letters.ts';
import { ROUTE_HEADER } from '../../model/components/plugins.ts';
import { JOB } from '../../model/queues/job.ts';
import { OMITTED_HEADER } from '../../model/topics/derived-topics.ts';
import { DEAD_LETTER, PROPERTY } from '../../records/properties.ts';
import { ApiError, invalid } from '../errors.ts';
import type { Session } from '../session.ts';
import { NEW_MESSAGE, outgoingMessage } from './json.ts';

const { key, keyEncoding, value, valueEncoding, headers } = NEW_MESSAGE.properties;
/** A part that is left out stays as it is. */
export const CHANGES = { key, keyEncoding, value: Type.Optional(value), valueEncoding, headers };
type Changes = Static<TObject<typeof CHANGES>>;

/** These say where the message came from and which run of a job it was, so the copy always has those of the dead letter. */
const isBookkeeping = (name: string): boolean => name.startsWith('dlq.') || name === 'job.outcome';

const holdsJson = (value: OutgoingMessage['value']): boolean => isJson(Buffer.from(value ?? '').toString());

/** A job keeps these, unless the new headers replace them. */
const JOB_IDENTITY: readonly string[] = [JOB.name, PROPERTY.messageId];

function copyOf({ message }: DeadLetter, topic: string, changes: Changes, isJob: boolean): OutgoingMessage {
  if (message.header(OMITTED_HEADER) !== undefined)
    throw invalid('id', 'names a dead letter that does not have its whole message; publish the message anew');
  const changed = outgoingMessage(topic, { value: null, ...changes }, 'body');
  const own = message.headers.map((header) => [header.key, header.value] as const);
  const given = changed.headers as typeof own;
  if (isJob && changes.value !== undefined && holdsJson(message.value) && !holdsJson(changed.value))
    throw invalid('value', 'must be JSON, like the data of the failed job');
  const isKept = (name: string): boolean =>
    isBookkeeping(name) || (isJob && JOB_IDENTITY.includes(name) && !given.some(([other]) => other === name));
  const headers = changes.headers
    ? [...given.filter(([name]) => !isBookkeeping(name)), ...own.filter(([name]) => isKept(name))]
    : own;
  return {
    topic,
    key: changes.key === undefined ? message.key : (changed.key ?? null),
    value: changes.value === undefined ? message.value : changed.value,
    headers: [
      ...headers.filter(([name]) => name !== ROUTE_HEADER && name !== DEAD_LETTER.edited),
      [DEAD_LETTER.edited, 'true'],
    ],
  };
}

/** Returns where the copy is, or undefined if there is no such unresolved dead letter. */
export async function resendDeadLetter(
  session: Session,
  name: string,
  id: string,
  to: string | undefined,
  changes: Changes,
) {
  const [admin, producer] = [await session.admin(), await session.producer()];
  const [queue] = (await session.call({ call: 'queueDefinitions', name })).definitions;
  let sent: { topic: string; partition: number; offset: number } | undefined;
  const send = async (letter: DeadLetter, topic: string): Promise<void> => {
    const { partition, offset } = await producer.send(copyOf(letter, topic, changes, queue?.settings.jobs === true));
    sent = { topic, partition, offset };
    session.audit('resendDeadLetter', 'group', name, { id, ...sent });
  };
  await admin.deadLetters.replace(name, id, send, { to }).catch((error: unknown) => {
    if (sent === undefined) throw error;
    const problem = `the copy was sent, but dead letter ${id} may be unresolved, so discard it: ${toError(error).message}`;
    throw new ApiError(409, 'WRONG_STATE', problem);
  });
  return sent;
}
