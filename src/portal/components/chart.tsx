/** A live line chart. Its legend shows the values under the pointer, or else the latest. */
import { useEffect, useRef, useState } from 'preact/hooks';
import UPlot from 'uplot';
import type { TimeSeries } from '../../admin/monitoring/history.ts';
import { bytes, type Format } from '../format.ts';
import { Card } from './layout.tsx';

/** These colours work on both themes, so a chart need not be redrawn when the theme changes. */
const COLORS = ['#716af0', '#14b0a0'];
const AXIS = { stroke: '#838a9b', font: '11px Inter, system-ui, sans-serif', ticks: { show: false } };
const POWERS_OF_TWO = Array.from({ length: 50 }, (_, exponent) => 2 ** exponent);
const HEIGHT = 164;
const SECONDS_MIN = 60;

/** A value between two gaps has no line, so it gets a point even where points are too dense to be shown. */
function isolatedPoints({ data }: UPlot, line: number, showsAll: boolean): number[] | null {
  const values = Array.from<number | null | undefined>(data[line] ?? []);
  const has = (index: number): boolean => typeof values[index] === 'number';
  return showsAll ? null : [...values.keys()].filter((index) => has(index) && !has(index - 1) && !has(index + 1));
}

function optionsOf(lines: number, format: Format, onPoint: (index: number) => void): UPlot.Options {
  const clock = (seconds: number): string => new Date(seconds * 1_000).toLocaleTimeString('sv');
  return {
    width: 0,
    height: HEIGHT,
    padding: [10, 26, 0, 0],
    legend: { show: false },
    cursor: { y: false, drag: { x: false, y: false } },
    hooks: { setCursor: [({ cursor }) => onPoint(cursor.idx ?? -1)] },
    scales: {
      x: {
        range: ({ data: [times] }) => {
          const last = times.at(-1) ?? Date.now() / 1_000;
          return [Math.min(times[0] ?? last, last - SECONDS_MIN), last];
        },
      },
      y: { range: (_plot, _min, max) => [0, max > 0 ? max * 1.15 : 4] },
    },
    axes: [
      { ...AXIS, size: 30, space: 90, grid: { show: false }, values: (_plot, ticks) => ticks.map(clock) },
      {
        ...AXIS,
        size: 66,
        ...(format === bytes && { incrs: POWERS_OF_TWO, space: 24 }),
        grid: { stroke: '#838a9b26', width: 1 },
        values: (_plot, ticks) => ticks.map(format),
      },
    ],
    series: [
      {},
      ...COLORS.slice(0, lines).map((stroke) => ({
        stroke,
        fill: `${stroke}18`,
        width: 2,
        points: { size: 4, fill: stroke, space: 60, filter: isolatedPoints },
      })),
    ],
  };
}

/** All lines must have the same times. */
export function Chart({ title, lines, format }: { title: string; lines: Record<string, TimeSeries>; format: Format }) {
  const box = useRef<HTMLDivElement>(null);
  const plot = useRef<UPlot | null>(null);
  const [point, setPoint] = useState(-1);
  const series = Object.values(lines);
  useEffect(() => {
    const element = box.current as HTMLElement;
    const created = new UPlot(optionsOf(series.length, format, setPoint), [[], [], []], element);
    const observer = new ResizeObserver(() => created.setSize({ width: element.clientWidth, height: HEIGHT }));
    observer.observe(element);
    plot.current = created;
    return () => {
      observer.disconnect();
      created.destroy();
    };
  }, [series.length, format]);
  useEffect(
    () =>
      plot.current?.setData([series[0]?.times.map((at) => at / 1_000) ?? [], ...series.map(({ values }) => values)]),
    [lines],
  );
  const legend = Object.entries(lines).map(([name, { values }], index) => (
    <span key={name} class="legend">
      <i style={{ background: COLORS[index] }} />
      {name} <strong>{format(values.at(point))}</strong>
    </span>
  ));
  return (
    <Card title={title} actions={legend}>
      <div ref={box} class="chart" role="img" aria-label={`${title} over time`} />
    </Card>
  );
}
