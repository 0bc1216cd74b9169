/** The dialog that sends a message. */
import { path, request } from '../api.ts';
import { Action, type Field, type Values } from '../components/action.tsx';
import { optionalNumber } from '../format.ts';
import { parseHeader } from './edit.ts';

export const MESSAGE_FIELDS: readonly Field[] = [
  { name: 'key', label: 'Key', optional: true },
  { name: 'value', label: 'Value', type: 'multiline', when: ({ format }) => format !== 'null' },
  {
    name: 'format',
    label: 'Format',
    options: { utf8: 'Text or JSON', base64: 'Binary, given as base64', null: 'Tombstone' },
  },
  { name: 'headers', label: 'Headers', type: 'multiline', optional: true, help: 'One name=text per line.' },
  { name: 'partition', label: 'Partition', type: 'number', optional: true },
];

export const messageOf = ({ key, value, format, headers = '', partition }: Values) => ({
  key: key || null,
  ...(format === 'null' ? { value: null } : { value, valueEncoding: format }),
  headers: headers.split('\n').filter(Boolean).map(parseHeader),
  partition: optionalNumber(partition),
});

type Stored = { partition: number; offset: number };

/** Returns the notice of success. */
export async function sendMessage(topic: string, message: object): Promise<string> {
  const url = path`/topics/${topic}/messages`;
  const { results } = await request<{ results: [Stored] }>('POST', url, { messages: [message] });
  return `Stored in partition ${results[0].partition} at offset ${results[0].offset}`;
}

export function SendMessage({ topic, onSent }: { topic: string; onSent: () => void }) {
  async function send(values: Values): Promise<string> {
    const notice = await sendMessage(topic, messageOf(values));
    onSent();
    return notice;
  }
  return <Action label="Send message" kind="primary" fields={MESSAGE_FIELDS} run={send} />;
}
