/** Formats messages as text or JSON lines. Binary data is shown as base64, so no bytes are lost. */

import { printable } from '../base/printable.ts';
import type { Message } from '../client/message.ts';
import type { MessageContent } from '../model/message.ts';

/** The JSON form of bytes: a string if they are valid UTF-8, otherwise an object with base64. */
export type Shown = string | null | { readonly base64: string };

const strict = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true });

export function show(bytes: Uint8Array | null | undefined): Shown {
  if (bytes === null || bytes === undefined) return null;
  try {
    return strict.decode(bytes);
  } catch (error) {
    if (!(error instanceof TypeError)) throw error;
    return { base64: Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString('base64') };
  }
}

/** Control characters other than tab, which could break the line or send commands to the terminal. */
const CONTROL = /(?!\t)\p{Cc}/u;

/**
 * Formats bytes on one line: plain text, or JSON if they are binary or contain control characters. Null becomes empty.
 */
export function plain(bytes: Uint8Array | null): string {
  const shown = show(bytes);
  if (shown === null) return '';
  return typeof shown === 'string' && !CONTROL.test(shown) ? shown : printable(JSON.stringify(shown));
}

/** Formats tab-separated partition, offset, timestamp, key and value. */
export function messageLine({ partition, offset, timestamp, key, value }: Message, time: TimeFormat = String): string {
  const quotedKey = plain(key);
  const shownKey = quotedKey.includes('\t') ? JSON.stringify(quotedKey) : quotedKey;
  return `${partition}\t${offset}\t${time(timestamp)}\t${shownKey}\t${plain(value)}`;
}

/** Replaces the bytes of a message's key, value and headers with their JSON form. */
export const showContent = <Content extends MessageContent>({ key, value, headers, ...rest }: Content) => ({
  ...rest,
  key: show(key),
  value: show(value),
  headers: headers.map((header) => ({ key: header.key, value: show(header.value) })),
});
export type ShownContent = ReturnType<typeof showContent<MessageContent>>;

export function messageJson({ topic, partition, offset, timestamp, key, value, headers }: Message): string {
  const shown = headers.map((header) => ({ key: header.key, value: show(header.value) }));
  const json = { topic, partition, offset, timestamp, key: show(key), value: show(value), headers: shown };
  return printable(JSON.stringify(json));
}

export type TimeFormat = (timestamp: number) => string;

/** Formats a timestamp in UTC. The "no timestamp" value -1 and values outside the range of Date stay numbers. */
export function isoTime(timestamp: number): string {
  const date = new Date(timestamp);
  return timestamp === -1 || Number.isNaN(date.getTime()) ? String(timestamp) : date.toISOString();
}

/** Formats a timestamp in the local time zone, with its UTC offset so that `--from` reads it back exactly. */
function localTime(timestamp: number): string {
  const offsetMs = -new Date(timestamp).getTimezoneOffset() * 60_000;
  if (timestamp === -1 || Number.isNaN(offsetMs)) return String(timestamp);
  const hoursAndMinutes = isoTime(Math.abs(offsetMs)).slice(11, 16);
  return isoTime(timestamp + offsetMs).replace('Z', `${offsetMs < 0 ? '-' : '+'}${hoursAndMinutes}`);
}

export const TIME_FORMATS = { ms: String, iso: isoTime, local: localTime } satisfies Record<string, TimeFormat>;
