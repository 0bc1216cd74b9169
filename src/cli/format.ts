/** Compiles the template of `sub --format`. The placeholders follow kcat's, plus rpk's `%v` for the value. */
import type { Message } from '../client/message.ts';
import { usage } from './exit.ts';
import { expandEscapes } from './parse.ts';
import { plain, type TimeFormat } from './record.ts';

export const FORMAT_HELP = `
Format placeholders (no newline is added; \\n, \\t, \\r, \\0 and \\\\ are expanded):
  %t topic   %p partition   %o offset   %T timestamp   %k key   %s or %v value
  %h headers   %h{name} one header   %K key size   %S value size   %% percent sign`;

type Field = (message: Message, time: TimeFormat) => Uint8Array | string | number | null;

const FIELDS: Readonly<Record<string, Field>> = {
  '%t': ({ topic }) => topic,
  '%p': ({ partition }) => partition,
  '%o': ({ offset }) => offset,
  '%T': ({ timestamp }, time) => time(timestamp),
  '%k': ({ key }) => key,
  '%s': ({ value }) => value,
  '%v': ({ value }) => value,
  '%h': ({ headers }) => headers.map(({ key, value }) => `${plain(Buffer.from(key))}=${plain(value)}`).join(','),
  '%K': ({ key }) => key?.length ?? -1,
  '%S': ({ value }) => value?.length ?? -1,
  '%%': () => '%',
};

/** Keys and values are written byte for byte, except on a terminal, where control characters and binary data are quoted. */
export function compileFormat(template: string, time: TimeFormat, isTerminal: boolean): (message: Message) => Buffer {
  if (!template.includes('%'))
    throw usage(`--format "${template}" has no placeholder`, "Try --format '%k %s\\n', or --json.");
  // Splitting by a capturing group puts the literal text at even indexes and the placeholders at odd ones.
  const fields = expandEscapes(template)
    .split(/(%h\{[^}]*\}|%.?)/s)
    .map((part, index): Field => (index % 2 === 0 ? () => part : placeholder(part)));
  const encode = (value: ReturnType<Field>): Uint8Array => {
    if (!(value instanceof Uint8Array)) return Buffer.from(String(value ?? ''));
    return isTerminal ? Buffer.from(plain(value)) : value;
  };
  return (message) => Buffer.concat(fields.map((field) => encode(field(message, time))));
}

function placeholder(text: string): Field {
  if (text.startsWith('%h{')) {
    const name = text.slice('%h{'.length, -1);
    return ({ headers }) => headers.findLast(({ key }) => key === name)?.value ?? null;
  }
  const field = FIELDS[text];
  if (field === undefined) throw usage(`unknown placeholder "${text}" in --format`, FORMAT_HELP.trim());
  return field;
}
