/**
 * Turns a message into the texts of a form, and the edited texts back into changes. A text field would alter control
 * characters and carriage returns, so a key or value that has them is edited as base64, and such a header is not offered.
 */
import { base64, bytesOf } from './decode.ts';

type Encoding = 'utf8' | 'base64' | undefined;
interface Header {
  readonly key: string;
  readonly value: string | null;
  readonly valueEncoding?: Encoding;
}
export interface Editable {
  readonly key: string | null;
  readonly keyEncoding?: Encoding;
  readonly value: string | null;
  readonly valueEncoding?: Encoding;
  readonly headers: readonly Header[];
}
type Texts = Readonly<Record<string, string>>;

const UNSAFE = /[^\P{Cc}\t\n]/u;
/** The broker's own notes on a dead letter or a job. */
const BOOKKEEPING = /^(dlq\.|job\.(outcome|report|token)$|callboard\.)/;

const isOffered = ({ key, value, valueEncoding }: Header): boolean =>
  value !== null && !valueEncoding && /^[^=]+$/.test(key) && !/\p{Cc}/u.test(key + value) && !BOOKKEEPING.test(key);

export const isBinary = (text: string | null, encoding: Encoding): boolean =>
  encoding === 'base64' || UNSAFE.test(text ?? '');

const textOf = (text: string | null, encoding: Encoding): string =>
  isBinary(text, encoding) ? base64(bytesOf(text ?? '', encoding)) : (text ?? '');

export const textsOf = ({ key, keyEncoding, value, valueEncoding, headers }: Editable) => ({
  key: textOf(key, keyEncoding),
  value: textOf(value, valueEncoding),
  headers: headers
    .filter(isOffered)
    .map((header) => `${header.key}=${header.value}`)
    .join('\n'),
});

export const keptHeaders = ({ headers }: Editable): number => headers.filter((header) => !isOffered(header)).length;

export function parseHeader(line: string): Header {
  const at = line.indexOf('=');
  if (at < 1) throw new Error(`The header "${line}" must have the form name=text.`);
  return { key: line.slice(0, at), value: line.slice(at + 1) };
}

function checkedBase64(part: string, text: string): string {
  const joined = text.replace(/\s/g, '');
  if (/^[A-Za-z0-9+/]*={0,2}$/.test(joined) && joined.length % 4 === 0) return joined;
  throw new Error(`The ${part} is binary, so it must be given as base64. The portal cannot encode Avro or Protobuf.`);
}

/** The edited lines take the places of the offered headers, so that the order stays. */
function editedHeaders(headers: readonly Header[], text: string): Header[] {
  const lines = text.split('\n').filter(Boolean).map(parseHeader);
  return [...headers.flatMap((header) => (isOffered(header) ? (lines.shift() ?? []) : header)), ...lines];
}

/** Has only the parts whose text has changed. */
export function changesOf(message: Editable, { key = '', value = '', headers = '' }: Texts): Partial<Editable> {
  const before = textsOf(message);
  const changedKey = (): Partial<Editable> =>
    isBinary(message.key, message.keyEncoding) && key !== ''
      ? { key: checkedBase64('key', key), keyEncoding: 'base64' }
      : { key: key || null, keyEncoding: 'utf8' };
  const changedValue = (): Partial<Editable> =>
    isBinary(message.value, message.valueEncoding)
      ? { value: checkedBase64('value', value), valueEncoding: 'base64' }
      : { value, valueEncoding: 'utf8' };
  return {
    ...(key !== before.key && changedKey()),
    ...(value !== before.value && changedValue()),
    ...(headers !== before.headers && { headers: editedHeaders(message.headers, headers) }),
  };
}
