/** Renders a chaos report as a self-contained page without scripts. */

import { printableLines } from '../base/printable.ts';
import type { ChaosExplanation, ChaosFault, ChaosReport } from '../model/operations/chaos.ts';
import { cureOf, headlineOf, summaryOf, timeText, titleOf } from './chaos-report.ts';

const HEIGHT = 200;
const WIDTH_MIN = 960;
const WIDTH_PER_FAULT = 40;
const LABEL_ROW = 18;
const LABEL_CHAR = 7;

const escaped = (text: string): string =>
  printableLines(text).replace(/[&<>"']/g, (character) => `&#${character.charCodeAt(0)};`);

const labelOf = ({ kind, node, process }: ChaosFault): string =>
  process !== undefined ? `${kind}, process ${process}` : node === null ? kind : `${kind}, node ${node}`;

const rows = (pairs: readonly (readonly [string, string])[]): string =>
  `<dl>${pairs.map(([label, text]) => `<dt>${escaped(label)}</dt><dd>${escaped(text)}</dd>`).join('\n')}</dl>`;

const folded = (title: string, body: string, isOpen = false): string =>
  `<details${isOpen ? ' open' : ''}><summary>${title}</summary>${body}</details>`;

function chart({ timeline, faults }: ChaosReport): string {
  const width = Math.max(WIDTH_MIN, WIDTH_PER_FAULT * faults.length);
  const seconds = Math.max(1, timeline.length, Math.ceil((faults.at(-1)?.toMs ?? 0) / 1_000));
  const peak = timeline.reduce((most, { acknowledged, processed }) => Math.max(most, acknowledged, processed), 1);
  const x = (second: number): number => Math.round((second / seconds) * width);
  const y = (count: number): number => Math.round(HEIGHT * (1 - count / peak));
  // Each label takes the highest row that is free, so that a line seldom crosses an earlier label.
  const rowEnds: number[] = [];
  const placed = faults.map((fault) => {
    const left = x(fault.fromMs / 1_000);
    const free = rowEnds.findIndex((end) => end < left);
    const row = free < 0 ? rowEnds.length : free;
    rowEnds[row] = left + LABEL_CHAR * labelOf(fault).length + 8;
    return { fault, left, row };
  });
  const topOf = (row: number): number => (row - rowEnds.length) * LABEL_ROW;
  const bands = placed.map(({ fault, left, row }) => {
    const band = `<rect x="${left}" width="${x(fault.toMs / 1_000) - left}" height="${HEIGHT}"/>`;
    return `<g class="${fault.process === undefined ? 'fault' : 'process'}">${band}<path d="M${left} ${topOf(row)}V${HEIGHT}"/></g>`;
  });
  const labels = placed.map(
    ({ fault, left, row }) => `<text class="label" x="${left + 4}" y="${topOf(row) + 11}">${labelOf(fault)}</text>`,
  );
  const axes = [0, 0.25, 0.5, 0.75, 1].map((share) => {
    const [count, second] = [Math.round(peak * share), Math.round(seconds * share)];
    const grid = `<path d="M0 ${y(count)}H${width}"/><text x="-8" y="${y(count) + 4}" text-anchor="end">${count}</text>`;
    return `${grid}<text x="${x(second)}" y="${HEIGHT + 20}" text-anchor="middle">${second} s</text>`;
  });
  const lines = (['acknowledged', 'processed'] as const).map(
    (series) =>
      `<polyline class="${series}" points="${timeline.map((counts, second) => `${x(second + 0.5)},${y(counts[series])}`).join(' ')}"/>`,
  );
  const [top, whole] = [topOf(0) - 10, 50 + Math.max(width + 25, ...rowEnds)];
  return `<div class="chart" tabindex="0"><svg style="min-width: ${Math.round(0.9 * whole)}px" viewBox="-50 ${top} ${whole} ${HEIGHT + 30 - top}" role="img" aria-label="Throughput and faults over time">
${[...axes, ...bands, ...labels, ...lines].join('\n')}
</svg></div>`;
}

/** Links become plain text, because the reader may not have the manual. */
const inline = (markdown: string): string =>
  escaped(markdown.replace(/\[([^\]]+)\]\([^)]+\)/g, '$1')).replace(/`([^`]+)`/g, '<code>$1</code>');

/** Renders a section of the manual, which has a title, paragraphs and tables of two columns. */
function cureSection({ cause, manual }: ChaosExplanation, markdown: string): string {
  const [title = '', ...blocks] = markdown.trim().split('\n\n');
  const tableRow = (line: string): string => {
    const [, label = '', text = ''] = line.split('|');
    return `<dt>${inline(label.trim())}</dt><dd>${inline(text.trim())}</dd>`;
  };
  const body = blocks.map((block) =>
    block.startsWith('|')
      ? `<dl class="advice">${block.split('\n').slice(2).map(tableRow).join('\n')}</dl>`
      : `<p>${inline(block)}</p>`,
  );
  return `<h3 id="${cause}">${inline(title)}</h3>\n${body.join('\n')}\n<p>From <code>${escaped(manual)}</code> in the Callboard package.</p>`;
}

const story = (one: ChaosExplanation, hasCure: boolean): string => `<article class="${one.party}">
<h3>${escaped(titleOf(one))}</h3>
<p>${escaped(one.summary)}</p>
${rows(one.story.map(({ atMs, text }) => [timeText(atMs), text]))}
<p>What to do: ${hasCure ? `<a href="#${one.cause}">see below</a>` : `see ${escaped(one.manual)} in the Callboard package`}</p>
</article>`;

/** @param repeat the command that repeats the run. */
export function chaosHtml(report: ChaosReport, repeat = ''): string {
  const { explanations, faults, programOutput, nodeLogs, check } = report;
  // A report is passed on, so it carries the advice itself.
  const cures = new Map(
    explanations.flatMap((one) => {
      const markdown = cureOf(one);
      return markdown === undefined ? [] : [[one.cause, cureSection(one, markdown)] as const];
    }),
  );
  const lasted = ({ fromMs, toMs }: ChaosFault): string =>
    toMs - fromMs < 10 ? '' : `, for ${timeText(toMs - fromMs)}`;
  const sections = [
    rows(summaryOf(report)),
    check?.output.length &&
      folded("The check's last output", `<pre>${escaped(check.output.join('\n'))}</pre>`, check.verdict !== 'passed'),
    explanations.length > 0 &&
      `<h2>What happened</h2>\n${explanations.map((one) => story(one, cures.has(one.cause))).join('\n')}`,
    cures.size > 0 && `<h2>What to do</h2>\n${[...cures.values()].join('\n')}`,
    '<h2>Timeline</h2>',
    '<p>Messages per second: <b class="acknowledged">acknowledged</b> and <b class="processed">processed</b>. Faults are shaded.</p>',
    chart(report),
    faults.length > 0 &&
      folded('All faults', rows(faults.map((one) => [timeText(one.fromMs), labelOf(one) + lasted(one)]))),
    programOutput.length > 0 &&
      folded("The program's last output", `<pre>${escaped(programOutput.join('\n'))}</pre>`, !explanations[0]?.id),
    ...nodeLogs.map((log) => folded("The end of a node's log", `<pre>${escaped(log)}</pre>`)),
    repeat && `<h2>Repeat this schedule of faults</h2>\n<pre>${escaped(repeat)}</pre>`,
  ];
  return `<!doctype html>
<html lang="en">
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<meta http-equiv="Content-Security-Policy" content="default-src 'none'; style-src 'unsafe-inline'">
<title>Callboard chaos run</title>
<style>
:root { color-scheme: light dark; font-family: system-ui, sans-serif; line-height: 1.4 }
body { max-width: 70rem; margin: 2rem auto; padding: 0 1rem; overflow-wrap: anywhere }
h1 { font-size: 1.5rem; margin-top: 0 }
h2 { font-size: 1.2rem; margin-top: 2rem }
h3 { font-size: 1rem }
dl { display: grid; grid-template-columns: max-content 1fr; gap: .2rem 1rem }
.advice { grid-template-columns: fit-content(30%) 1fr }
dt { opacity: .7; font-variant-numeric: tabular-nums }
dd { margin: 0 }
pre { white-space: pre-wrap; background: #8882; padding: .75rem }
details { margin: .5rem 0 }
article { border-left: 4px solid #888; background: #8881; padding: .1rem 1rem; margin: 1rem 0 }
article.application { border-color: #d97706 }
article.broker { border-color: #e5484d }
.chart { overflow-x: auto }
text { fill: currentColor; font-size: 12px }
.label { stroke: Canvas; stroke-width: 5; paint-order: stroke }
path { stroke: #8884 }
g rect { fill: currentColor; opacity: .15 }
g path { stroke: currentColor }
polyline { fill: none; stroke: currentColor; stroke-width: 2 }
.fault, .failed { color: #e5484d }
.process { color: #8e4ec6 }
.passed { color: #2b9a66 }
.acknowledged { color: #3b82f6 }
.processed { color: #d97706; stroke-dasharray: 5 3 }
</style>
<header>Callboard chaos run<h1 class="${report.verdict}">${headlineOf(report)}</h1></header>
${sections.filter(Boolean).join('\n')}
</html>
`;
}
