/** The JSON form of messages. What the API returns can be sent again unchanged. */
import { isUtf8 } from 'node:buffer';
import { type Static, Type } from '@sinclair/typebox';
import { stringifyExact } from '../../base/json.ts';
import type { Message, OutgoingMessage } from '../../client/message.ts';
import { exactly, natural, oneOf } from '../api.ts';
import { invalid } from '../errors.ts';
import { FIXED_PAGE } from '../lists.ts';

type Encoding = 'utf8' | 'base64';

/** An encoding is only given if it is base64, for bytes that are not valid UTF-8 or contain a zero. */
export interface MessageJson {
  readonly topic: string;
  readonly partition: number;
  readonly offset: number;
  readonly timestamp: number;
  readonly key: string | null;
  readonly keyEncoding: Encoding | undefined;
  readonly value: string | null;
  readonly valueEncoding: Encoding | undefined;
  readonly headers: readonly { key: string; value: string | null; valueEncoding: Encoding | undefined }[];
}

function encode(bytes: Buffer | null): { value: string | null; valueEncoding: Encoding | undefined } {
  const valueEncoding = bytes === null || (isUtf8(bytes) && !bytes.includes(0)) ? undefined : 'base64';
  return { value: bytes?.toString(valueEncoding) ?? null, valueEncoding };
}

export function contentJson(content: Pick<Message, 'key' | 'value' | 'headers'>) {
  const { value: key, valueEncoding: keyEncoding } = encode(content.key);
  const headers = content.headers.map(({ key, value }) => ({ key, ...encode(value) }));
  return { key, keyEncoding, ...encode(content.value), headers };
}

export const messageJson = ({ topic, partition, offset, timestamp, ...content }: Message): MessageJson => ({
  topic,
  partition,
  offset,
  timestamp,
  ...contentJson(content),
});

/** For lists that can only be read from their start. */
const LISTED_MESSAGES_MAX = 1_000;
export const MESSAGE_PAGE = {
  ...FIXED_PAGE,
  offset: Type.Integer({ default: 0, minimum: 0, maximum: LISTED_MESSAGES_MAX }),
};

const TEXT = Type.Unsafe<string | null>({ type: ['string', 'null'] });
const ENCODING = Type.Optional(oneOf(['utf8', 'base64']));
const IGNORED = Type.Optional(Type.Unknown({ description: 'Ignored.' }));

export const NEW_MESSAGE = exactly({
  key: Type.Optional(TEXT),
  keyEncoding: ENCODING,
  value: Type.Unknown({ description: 'A string, null for a tombstone, or any other value to store as JSON.' }),
  valueEncoding: ENCODING,
  headers: Type.Optional(
    Type.Array(exactly({ key: Type.String(), value: TEXT, valueEncoding: ENCODING }), { maxItems: 1_000 }),
  ),
  partition: Type.Optional(natural('By default the key decides.')),
  timestamp: Type.Optional(natural('Unix ms; by default now.')),
  topic: IGNORED,
  offset: IGNORED,
});

function decode(field: string, value: unknown, encoding: Encoding | undefined): Uint8Array | string | null {
  if (value === null || value === undefined) return null;
  if (encoding !== 'base64') return typeof value === 'string' ? value : stringifyExact(value);
  if (typeof value !== 'string' || !/^[A-Za-z0-9+/]*={0,2}$/.test(value) || value.length % 4 === 1)
    throw invalid(field, 'must be base64');
  return Buffer.from(value, 'base64');
}

/** @param field the message's path in the request, for errors. */
export function outgoingMessage(topic: string, message: Static<typeof NEW_MESSAGE>, field: string): OutgoingMessage {
  return {
    topic,
    partition: message.partition,
    ...(message.timestamp !== undefined && { timestamp: message.timestamp }),
    key: decode(`${field}.key`, message.key, message.keyEncoding),
    value: decode(`${field}.value`, message.value, message.valueEncoding),
    headers: (message.headers ?? []).map(
      ({ key, value, valueEncoding }, index) =>
        [key, decode(`${field}.headers.${index}.value`, value, valueEncoding)] as const,
    ),
  };
}
