/** Draws the comparison with Kafka as an SVG bar chart on a logarithmic axis. Bars to the right favor Callboard. */
import { short } from '../stats.ts';
import { UNITS } from './clients.ts';
import { evaluate, type Report, sidesNote } from './report.ts';
import { KAFKA } from './series.ts';

const [WIDTH, ROW_HEIGHT, TOP, AXIS] = [960, 22, 36, 680];
const PIXELS_PER_DOUBLING = 44;

export interface Bar {
  readonly label: string;
  /** How many times better Callboard is; below 1 if Kafka is better. */
  readonly advantage: number;
}

export function barsOf({ outcomes }: Pick<Report, 'outcomes'>): Bar[] {
  return outcomes.flatMap((outcome) =>
    outcome.targets.flatMap((target) => {
      const ratio = evaluate(outcome, target)?.ratio;
      if (ratio === undefined || !target.against.startsWith(KAFKA.label)) return [];
      const label = `${outcome.name}: ${UNITS[target.measure]}${sidesNote(target)}`;
      return [{ label, advantage: target.atLeast === undefined ? 1 / ratio : ratio }];
    }),
  );
}

const text = (x: number, y: number, anchor: string, content: string): string =>
  `<text x="${x}" y="${y}" text-anchor="${anchor}">${content.replaceAll('&', '&amp;').replaceAll('<', '&lt;')}</text>`;

function drawBar({ label, advantage }: Bar, row: number): string {
  const y = TOP + row * ROW_HEIGHT;
  const isBetter = advantage >= 1;
  const factor = isBetter ? advantage : 1 / advantage;
  const width = Math.round(PIXELS_PER_DOUBLING * Math.log2(factor));
  const [x, color] = isBetter ? [AXIS, '#2b6cb0'] : [AXIS - width, '#c05621'];
  return [
    row % 2 === 0 ? `<rect y="${y}" width="${WIDTH}" height="${ROW_HEIGHT}" fill="#f3f4f6"/>` : '',
    text(8, y + 15, 'start', label),
    `<rect x="${x}" y="${y + 4}" width="${width}" height="14" fill="${color}"/>`,
    text(isBetter ? x + width + 5 : x - 5, y + 15, isBetter ? 'start' : 'end', `${short(factor)}×`),
  ].join('');
}

export function chartSvg(report: Report): string {
  const bars = barsOf(report);
  const height = TOP + bars.length * ROW_HEIGHT;
  return `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 ${WIDTH} ${height}" font-family="sans-serif" font-size="12">
<title>Callboard against Apache Kafka</title>
<rect width="${WIDTH}" height="${height}" fill="white"/>
${text(8, 22, 'start', 'Ratio of medians, logarithmic scale')}
${text(AXIS - 8, 22, 'end', 'Kafka is better')}${text(AXIS + 8, 22, 'start', 'Callboard is better')}
${bars.map(drawBar).join('\n')}
<path d="M${AXIS} 8V${height}" stroke="#444"/>
</svg>
`;
}
