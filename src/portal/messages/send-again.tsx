/** The dialogs that send a changed copy of a message, a dead letter or a failed job. */

import type { MessageJson } from '../../admin/messages/json.ts';
import { JOB } from '../../model/queues/job.ts';
import { path, request } from '../api.ts';
import { Action, type Field, type Values } from '../components/action.tsx';
import { plural } from '../format.ts';
import { changesOf, type Editable, isBinary, keptHeaders, textsOf } from './edit.ts';
import { sendMessage } from './send.tsx';

const TITLE = 'Send again with changes';

function fieldsOf(message: Editable, valueLabel = 'Value'): Field[] {
  const { key, value, headers } = textsOf(message);
  const kept = keptHeaders(message);
  const valueHelp = isBinary(message.value, message.valueEncoding)
    ? 'Binary, as base64. For Avro or Protobuf, encode the new value elsewhere and paste it here.'
    : message.value === null
      ? 'A tombstone, unless you type a value.'
      : undefined;
  return [
    { name: 'value', label: valueLabel, type: 'multiline', initial: value, optional: value === '', help: valueHelp },
    {
      name: 'key',
      label: 'Key',
      type: key.includes('\n') ? 'multiline' : undefined,
      initial: key,
      optional: true,
      help: isBinary(message.key, message.keyEncoding) ? 'Binary, as base64.' : undefined,
    },
    {
      name: 'headers',
      label: 'Headers',
      type: 'multiline',
      initial: headers,
      optional: true,
      help: `One name=text per line.${kept > 0 ? ` The copy also keeps ${plural(kept, 'binary or internal header')}.` : ''}`,
    },
  ];
}

export function SendAgain({ message }: { message: MessageJson }) {
  async function send({ topic = '', ...texts }: Values): Promise<string> {
    const changes = changesOf(message, texts);
    // The producer may have had its own partitioner, and the messages of a key must stay together.
    const partition = topic === message.topic && changes.key === undefined ? message.partition : undefined;
    const { key, keyEncoding, value, valueEncoding, ...copy } = { ...message, ...changes };
    // With the token of the original, a job queue would not check whether the job's id is in use.
    const headers = copy.headers.filter((header) => header.key !== JOB.token);
    return sendMessage(topic, { key, keyEncoding, value, valueEncoding, headers, partition });
  }
  const topic: Field = { name: 'topic', label: 'To topic', among: 'topics', initial: message.topic };
  return (
    <Action label="Send again" title={TITLE} fields={[...fieldsOf(message), topic]} run={send}>
      The copy is a new message, which every consumer of the topic gets. The original stays.
    </Action>
  );
}

/** @param of the queue or group. */
export function ResendDeadLetter({ of, letter, ofJobs }: { of: string; letter: MessageJson; ofJobs?: boolean }) {
  const isJob = ofJobs ?? letter.headers.some(({ key }) => key.startsWith('job.'));
  async function send({ to, ...texts }: Values): Promise<string> {
    const changes = changesOf(letter, texts);
    const id = `${letter.partition}:${letter.offset}`;
    await request('POST', path`/dead-letters/${of}/resend`, { id, to: to || undefined, ...changes });
    return isJob ? 'The job runs again' : 'The copy is sent, and the dead letter is resolved';
  }
  return (
    <Action
      label="Send again"
      title={TITLE}
      fields={isJob ? fieldsOf(letter, 'Data') : [...fieldsOf(letter), TARGET]}
      run={send}
    >
      {isJob
        ? 'The job runs again with all its attempts, and is no longer listed as failed.'
        : 'The copy is delivered in place of the dead letter, which a later redrive does not repeat.'}
    </Action>
  );
}

export const TARGET: Field = {
  name: 'to',
  label: 'To topic',
  among: 'topics',
  optional: true,
  help: "By default only this queue's or group's native consumers receive them.",
};
