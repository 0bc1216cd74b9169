/** Shows JSON with colours and folding. It works on the text, so numbers keep their digits, and creates only text nodes. */
import { useState } from 'preact/hooks';
import { indentJson } from '../messages/decode.ts';

/** Longer documents are shown as plain text, which renders faster. */
const LINES_MAX = 3_000;
const TOKEN = /("(?:[^"\\]|\\.)*"(?=: )|"(?:[^"\\]|\\.)*"|[-\w.+]+)/;

function kindOf(token: string, next: string): string {
  if (token[0] === '"') return next.startsWith(': ') ? 'json-key' : 'json-text';
  return /^[-\d]/.test(token) ? 'json-number' : 'json-word';
}

const coloured = (line: string) =>
  line.split(TOKEN).map((part, index, parts) =>
    index % 2 === 0 ? (
      part
    ) : (
      <span key={index} class={kindOf(part, parts[index + 1] ?? '')}>
        {part}
      </span>
    ),
  );

/** For each line that opens an object or array, the line that closes it. */
function closingLines(lines: readonly string[]): Map<number, number> {
  const closing = new Map<number, number>();
  const open: number[] = [];
  for (const [index, line] of lines.entries()) {
    if (/^\s*[\]}]/.test(line)) closing.set(open.pop() ?? 0, index);
    else if (/[[{]$/.test(line)) open.push(index);
  }
  return closing;
}

/** @param text must be valid JSON. */
export function Json({ text }: { text: string }) {
  const [folded, setFolded] = useState<ReadonlySet<number>>(new Set());
  const lines = indentJson(text).split('\n');
  if (lines.length > LINES_MAX) return <pre>{lines.join('\n')}</pre>;
  const closing = closingLines(lines);
  const toggle = (index: number): void => {
    const next = new Set(folded);
    if (!next.delete(index)) next.add(index);
    setFolded(next);
  };
  const shown = [];
  for (let index = 0; index < lines.length; index++) {
    const [at, end] = [index, closing.get(index)];
    const isFolded = end !== undefined && folded.has(at);
    shown.push(
      <span key={at}>
        {end !== undefined && (
          <button type="button" class="fold" aria-label="Fold" aria-expanded={!isFolded} onClick={() => toggle(at)} />
        )}
        {coloured(lines[at] ?? '')}
        {isFolded && ` … ${lines[end]?.trim()}`}
        {(isFolded ? end : at) < lines.length - 1 && '\n'}
      </span>,
    );
    if (isFolded) index = end;
  }
  return <pre class="json">{shown}</pre>;
}
