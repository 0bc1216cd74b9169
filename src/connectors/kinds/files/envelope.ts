/** A record's key, headers and bytes as text, for both file formats. */
import { isUtf8 } from 'node:buffer';
import type { ConnectorRecord } from '../../kind.ts';

/** Returns the text, or else the bytes in base64. */
export const textOrBase64 = (bytes: Buffer | null): [text: string | null, base64: string | null] =>
  bytes === null || isUtf8(bytes) ? [bytes?.toString() ?? null, null] : [null, bytes.toString('base64')];

/** A JSON object. A repeated name has an array, and a value that is not text is `{ "base64": … }`. */
export function headersJson({ headers }: ConnectorRecord['message']): string {
  const byName = new Map<string, unknown[]>();
  for (const { key, value } of headers) {
    const [text, base64] = textOrBase64(value);
    const values = byName.get(key) ?? [];
    byName.set(key, values);
    values.push(base64 === null ? text : { base64 });
  }
  return JSON.stringify(Object.fromEntries(Array.from(byName, ([name, all]) => [name, all.length > 1 ? all : all[0]])));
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
