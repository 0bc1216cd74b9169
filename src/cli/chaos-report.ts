/** Renders a chaos report as text and as a self-contained HTML timeline. */
import type { ChaosAnomalies, ChaosReport } from '../model/chaos.ts';

const WIDTH = 1_000;
const HEIGHT = 280;

const VERDICTS = { passed: 'PASSED', failed: 'FAILED', none: 'NO VERDICT' };

const describe = ({ lost, duplicated, reordered }: ChaosAnomalies): string =>
  `${lost} lost, ${duplicated} duplicated, ${reordered} reordered`;
const escapeHtml = (text: string): string => text.replace(/[&<>"']/g, (character) => `&#${character.charCodeAt(0)};`);

export function chaosText(report: ChaosReport): string {
  return [
    `${VERDICTS[report.verdict]} with seed ${report.seed} and ${report.faults.length} faults`,
    `  log          ${report.acknowledged} acknowledged: ${describe(report.log)}`,
    `  consumer     ${report.processed} processed: ${describe(report.consumer)}`,
    `  slowest ack  ${report.unavailableMs} ms`,
    `  longest wait ${report.deliveryMs} ms from a send to its processing`,
    ...report.failures.map((failure) => `  failure      ${failure}`),
    ...report.unfinished.map((reason) => `  unfinished   ${reason}`),
  ].join('\n');
}

export function chaosHtml(report: ChaosReport): string {
  const { timeline, faults } = report;
  const seconds = Math.max(1, timeline.length);
  const peak = timeline.reduce((most, { acknowledged, processed }) => Math.max(most, acknowledged, processed), 1);
  const x = (second: number): number => Math.round((second / seconds) * WIDTH);
  const y = (count: number): number => Math.round(HEIGHT * (1 - count / peak));
  const bands = faults.map(({ kind, node, fromMs, toMs }) => {
    const label = node === null ? kind : `${kind}, node ${node}`;
    const left = x(fromMs / 1_000);
    const band = `<rect x="${left}" width="${Math.max(2, x(toMs / 1_000) - left)}" height="${HEIGHT}"><title>${label}</title></rect>`;
    return node === null ? band : `${band}<text transform="translate(${left + 6} 6) rotate(90)">${label}</text>`;
  });
  const axes = [0, 0.25, 0.5, 0.75, 1].map((share) => {
    const [count, second] = [Math.round(peak * share), Math.round(seconds * share)];
    const grid = `<path d="M0 ${y(count)}H${WIDTH}"/><text x="-8" y="${y(count) + 4}" text-anchor="end">${count}</text>`;
    return `${grid}<text x="${x(second)}" y="${HEIGHT + 20}" text-anchor="middle">${second} s</text>`;
  });
  const lines = (['acknowledged', 'processed'] as const).map(
    (series) =>
      `<polyline class="${series}" points="${timeline.map((counts, second) => `${x(second + 0.5)},${y(counts[series])}`).join(' ')}"/>`,
  );
  return `<!doctype html>
<html lang="en">
<meta charset="utf-8">
<title>Callboard chaos run</title>
<style>
:root { color-scheme: light dark; font-family: system-ui, sans-serif }
body { max-width: 70rem; margin: 2rem auto; padding: 0 1rem }
pre { white-space: pre-wrap }
text { fill: currentColor; font-size: 12px }
rect { fill: #e5484d30 }
path { stroke: #8884 }
polyline { fill: none; stroke: currentColor; stroke-width: 2 }
.acknowledged { color: #3b82f6 }
.processed { color: #d97706; stroke-dasharray: 5 3 }
</style>
<h1>Callboard chaos run</h1>
<pre>${escapeHtml(chaosText(report))}</pre>
<p>Messages per second: <b class="acknowledged">acknowledged</b> and <b class="processed">processed</b>. Faults are shaded.</p>
<svg viewBox="-60 -10 ${WIDTH + 90} ${HEIGHT + 40}" role="img" aria-label="Throughput and faults over time">
${[...axes, ...bands, ...lines].join('\n')}
</svg>
${report.nodeLogs.map((log) => `<details><summary>The end of a node's log</summary><pre>${escapeHtml(log)}</pre></details>`).join('\n')}
</html>
`;
}
