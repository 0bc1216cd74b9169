/** A record's key, headers and bytes as text, for files and HTTP. */
import { isUtf8 } from 'node:buffer';
import { appendTo } from '../../../base/collections.ts';
import { type ConnectorRecord, Refusal } from '../../kind.ts';

/** Returns the text, or else the bytes in base64. */
export const textOrBase64 = (bytes: Buffer | null): [text: string | null, base64: string | null] =>
  bytes === null || isUtf8(bytes) ? [bytes?.toString() ?? null, null] : [null, bytes.toString('base64')];

export function bytesMember(name: string, bytes: Buffer | null): string {
  const [text, base64] = textOrBase64(bytes);
  return base64 === null ? `"${name}":${JSON.stringify(text)}` : `"${name}_base64":"${base64}"`;
}

export function valueMember(record: ConnectorRecord): string {
  if (record.isDeletion) return bytesMember('value', record.value);
  try {
    // JSON has a line break only between its tokens.
    return `"value":${record.json().replace(/[\r\n]/g, '')}`;
  } catch (error) {
    if (error instanceof Refusal) return bytesMember('value', record.value);
    throw error;
  }
}

export const placeMembers = ({ topic, origin, message }: ConnectorRecord): string =>
  `"topic":${JSON.stringify(topic)},"partition":${origin.partition},"offset":${origin.offset},"timestamp":${message.timestamp}`;

/** A JSON object. A repeated name has an array, and a value that is not text is `{ "base64": … }`. */
export function headersJson({ headers }: ConnectorRecord['message']): string {
  const byName = new Map<string, unknown[]>();
  for (const { key, value } of headers) {
    const [text, base64] = textOrBase64(value);
    appendTo(byName, key, base64 === null ? text : { base64 });
  }
  return `{${Array.from(byName, ([name, all]) => `${JSON.stringify(name)}:${JSON.stringify(all.length > 1 ? all : all[0])}`)}}`;
}

/** One file while it is being filled. */
export interface FileEncoder {
  /** The size of what is encoded already. */
  readonly bytes: number;
  /** An estimate of the heap that the other rows take. */
  readonly pendingBytes: number;
  /** Checks a record, and returns the function that adds it. @throws Refusal */
  prepare(record: ConnectorRecord): () => void;
  /** Encodes the pending rows. */
  seal(): void;
  finish(): Uint8Array;
}
