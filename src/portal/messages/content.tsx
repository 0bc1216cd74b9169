/** Shows and exports message content. It is untrusted, so it only ever becomes text. */

import { useEffect, useState } from 'preact/hooks';
import type { MessageJson } from '../../admin/messages/json.ts';
import { isJson, parseExact, stringifyExact } from '../../base/json.ts';
import { request } from '../api.ts';
import { Select } from '../components/action.tsx';
import { Json } from '../components/json.tsx';
import { Badge, Facts } from '../components/layout.tsx';
import type { Column } from '../components/table.tsx';
import { bytes } from '../format.ts';
import { base64, bytesOf, DECODERS } from './decode.ts';
import { SendAgain } from './send-again.tsx';
import { traceLink } from './trace.tsx';

export type MessageContent = Pick<MessageJson, 'key' | 'keyEncoding' | 'value' | 'valueEncoding' | 'headers'>;

const SHOWN_CHARS_MAX = 200_000;

export function saveFile(name: string, content: Blob): void {
  const href = URL.createObjectURL(content);
  Object.assign(document.createElement('a'), { href, download: name }).click();
  setTimeout(() => URL.revokeObjectURL(href), 10_000);
}

function Excerpt({ text, encoding, length = 300 }: { text: string | null; encoding?: string; length?: number }) {
  if (text === null) return <span class="muted">null</span>;
  return (
    <>
      {encoding && <Badge>{encoding}</Badge>} {text.length > length ? `${text.slice(0, length)}…` : text}
    </>
  );
}

function ValueExcerpt({ value, valueEncoding }: MessageContent) {
  const decoded = useSchemaView(value, valueEncoding);
  if (decoded === undefined) return <Excerpt text={value} encoding={valueEncoding} />;
  return <Excerpt text={stringifyExact(parseExact(decoded))} />;
}

export const VALUE_COLUMN: Column<MessageContent> = ['Value', (message) => <ValueExcerpt {...message} />, 'wide'];

export const CONTENT_COLUMNS: readonly Column<MessageContent>[] = [
  ['Key', ({ key, keyEncoding }) => <Excerpt text={key} encoding={keyEncoding} length={28} />, 'code'],
  VALUE_COLUMN,
];

/** The values of a list are decoded one after the other, so that they do not hold up the page's other requests. */
let decoding = Promise.resolve();

/** Asks the registry to decode a value that starts with a zero byte and a schema id. */
function useSchemaView(value: string | null, encoding?: string): string | undefined {
  const [text, setText] = useState<string>();
  useEffect(() => {
    setText(undefined);
    const head = bytesOf(value?.slice(0, 8) ?? '', encoding);
    if (value === null || head[0] !== 0 || head.length < 5) return;
    let isShown = true;
    const decode = async (): Promise<void> => {
      if (!isShown) return;
      const body = { value: base64(bytesOf(value, encoding)) };
      const decoded = await request<{ value: unknown }>('POST', '/schemas/decode', body).catch(() => undefined);
      if (isShown && decoded) setText(JSON.stringify(decoded.value, null, 2));
    };
    decoding = decoding.then(decode);
    return () => {
      isShown = false;
    };
  }, [value, encoding]);
  return text;
}

export function MessageDetail({ message, traceable }: { message: MessageContent; traceable?: MessageJson }) {
  const { key, keyEncoding, value, valueEncoding, headers } = message;
  const [chosen, setView] = useState<string>();
  const content = bytesOf(value ?? '', valueEncoding);
  const decoded = useSchemaView(value, valueEncoding);
  const plainView = valueEncoding ? 'Hex' : isJson(value ?? '') ? 'JSON' : 'Text';
  const view = chosen ?? (decoded ? 'Schema' : plainView);
  const text = view === 'Schema' ? decoded : DECODERS[view]?.(content.subarray(0, SHOWN_CHARS_MAX));
  return (
    <div class="message">
      <div class="stack">
        <div class="row">
          <Select
            aria-label="Decode as"
            options={[...(decoded ? ['Schema'] : []), ...Object.keys(DECODERS)]}
            value={view}
            onChange={setView}
          />
          <span class="muted grow">
            {bytes(content.length)}
            {content.length > SHOWN_CHARS_MAX && ', shown in part'}
          </span>
          {traceable && <SendAgain message={traceable} />}
          {traceable && <a href={traceLink(traceable)}>Trace</a>}
          <button type="button" onClick={() => saveFile('message.jsonl', new Blob([`${JSON.stringify(message)}\n`]))}>
            Download message
          </button>
        </div>
        {value !== null && (view === 'JSON' || view === 'Schema') && isJson(text ?? '') ? (
          <Json key={view} text={text ?? ''} />
        ) : (
          <pre>{value === null ? 'null (a tombstone)' : text}</pre>
        )}
      </div>
      <div class="stack">
        <h2>Key</h2>
        <code>
          <Excerpt text={key} encoding={keyEncoding} length={2_000} />
        </code>
        <h2>Headers</h2>
        {headers.length === 0 && <span class="muted">None</span>}
        <Facts
          of={headers.map((header) => [
            header.key,
            <Excerpt key="value" text={header.value} encoding={header.valueEncoding} length={2_000} />,
          ])}
        />
      </div>
    </div>
  );
}
