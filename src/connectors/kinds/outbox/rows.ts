/** Turns a row of an outbox into a message. */
import { isUtf8 } from 'node:buffer';
import { randomUUID } from 'node:crypto';
import { quoteShort } from '../../../base/text.ts';
import { jobMessage } from '../../../client/jobs/record.ts';
import { ReceivedMessage } from '../../../client/received-message.ts';
import { OUTBOX_ID_HEADER, OUTBOX_ROW_BYTES_MAX } from '../../../model/components/outbox.ts';
import { isJobId, JOB, JOB_ID_CHARS_MAX } from '../../../model/queues/job.ts';
import { checkName } from '../../../model/topics/topic.ts';
import { showTime } from '../../../model/units.ts';
import { PROPERTY } from '../../../records/properties.ts';
import { Refusal } from '../../kind.ts';
import type { Row } from './tables.ts';

type Header = ReceivedMessage['headers'][number];

const HEADERS_MAX = 10_000;
const SKEW_MS_MAX = 60_000;
const STRING = String.raw`"[^"\\]*(?:\\.[^"\\]*)*"`;
const MEMBER = new RegExp(
  String.raw`\s*[{,]\s*(${STRING})\s*:\s*(?:(${STRING})|([\w.+-]+)|\{\s*"base64"\s*:\s*(${STRING})\s*\})`,
  'gy',
);

const bytesOf = (base64: string | null): Buffer | null => (base64 === null ? null : Buffer.from(base64, 'base64'));
const header = (key: string, value: string): Header => ({ key, value: Buffer.from(value) });

function textOf(row: Row, column: 'topic' | 'headers' | 'job' | 'job_id' | 'backoff'): string | undefined {
  const bytes = bytesOf(row[column]);
  if (bytes !== null && !isUtf8(bytes)) throw new Refusal(`${column} is not UTF-8`);
  return bytes?.toString();
}

function stringOf(json: string): string {
  const text: string = JSON.parse(json);
  if (/\p{Cs}/u.test(text)) throw new Refusal('headers has an unpaired surrogate');
  return text;
}

/** Unlike `JSON.parse`, this keeps the order, repeated names and all digits. PostgreSQL has checked the syntax. */
export function parseHeaders(json: string): Header[] {
  const headers: Header[] = [];
  let end = 0;
  for (const [whole, name = '', text, literal = '', base64] of json.matchAll(MEMBER)) {
    const key = stringOf(name);
    const encoded = base64 && stringOf(base64).replaceAll('\n', '');
    if (encoded !== undefined && bytesOf(encoded)?.toString('base64') !== encoded)
      throw new Refusal(`header ${quoteShort(key)} is not valid base64`);
    if (encoded !== undefined || literal === 'null') headers.push({ key, value: bytesOf(encoded ?? null) });
    else headers.push(header(key, text === undefined ? literal : stringOf(text)));
    if (headers.length > HEADERS_MAX) throw new Refusal(`headers has more than ${HEADERS_MAX} members`);
    end += whole.length;
  }
  if (/^(\{\s*\}|\}|null)$/.test(json.slice(end).trim())) return headers;
  throw new Refusal('headers must be an object of strings, numbers, booleans, null or {"base64": "..."}');
}

export const isDelayed = ({ delay }: Row): boolean => delay !== null && delay > 0;

/**
 * Translates `run_at` to the broker's time or, during a pending step, to the machine's clock. If the database agrees with
 * neither, one side's clock is wrong, and only a delay is right both before and after its correction.
 */
export function dateOf(
  { due, delay }: Pick<Row, 'due' | 'delay'>,
  now: number,
  machineNow = Date.now(),
): number | undefined {
  if (due === null || delay === null || delay <= 0) return undefined;
  const skewOf = (clock: number): number => Math.abs(clock + delay - due);
  const clock = skewOf(now) <= skewOf(machineNow) ? now : machineNow;
  return skewOf(clock) <= SKEW_MS_MAX ? clock + delay : undefined;
}

function jobHeaders(row: Row, name: string, now: number, delayMsMax: number): Header[] {
  const [ownId, backoff] = [textOf(row, 'job_id'), textOf(row, 'backoff')];
  if (ownId !== undefined && !isJobId(ownId))
    throw new Refusal(`job_id must have 1 to ${JOB_ID_CHARS_MAX} characters without control characters`);
  if ((row.delay ?? 0) > delayMsMax)
    throw new Refusal(`run_at is more than ${showTime(delayMsMax)} away, the limit of scheduler.delayMsMax`);
  const options = { attempts: row.attempts ?? undefined, priority: row.priority ?? undefined, backoff };
  const { headers } = jobMessage('', name, null, options);
  const unique = randomUUID();
  headers[PROPERTY.messageId] = ownId ?? unique;
  // The queue looks up the id of an appended record only if it has no token.
  if (ownId === undefined || isDelayed(row)) headers[JOB.token] = unique;
  const date = dateOf(row, now);
  if (date !== undefined) headers[JOB.dueAt] = String(date);
  return Object.entries(headers).map(([key, value]) => header(key, value));
}

/** @throws if the row is malformed. */
export function messageOf(row: Row, now: number, delayMsMax: number): ReceivedMessage {
  if (row.size > OUTBOX_ROW_BYTES_MAX)
    throw new Refusal(`the row has ${row.size} bytes; the limit is ${OUTBOX_ROW_BYTES_MAX}`);
  const [topic = '', job, timestamp] = [textOf(row, 'topic'), textOf(row, 'job'), row.time ?? now];
  const name = checkName('topic', topic);
  if (!name.ok) throw new Refusal(name.fault.message);
  if (!Number.isSafeInteger(timestamp) || timestamp < 0)
    throw new Refusal('message_time must be finite, and not before 1970');
  const headers = row.headers === null ? [] : parseHeaders(textOf(row, 'headers') as string);
  if (job !== undefined) {
    const reserved = headers.find(({ key }) => /^(job\.|message-id$|priority$)/.test(key));
    if (reserved) throw new Refusal(`a job cannot have the header ${quoteShort(reserved.key)}; use the job's columns`);
    headers.push(...jobHeaders(row, job, now, delayMsMax));
  }
  headers.push(header(OUTBOX_ID_HEADER, row.id));
  const value = bytesOf(row.value) ?? (job === undefined ? null : Buffer.from('null'));
  return new ReceivedMessage({ topic, partition: -1, offset: -1, timestamp, key: bytesOf(row.key), value, headers });
}
