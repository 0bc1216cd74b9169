/** Formats the result of a benchmark. */
import { showTime } from '../../model/units.ts';
import { type Row, table } from '../output.ts';
import type { Measurement, Stage, Workload } from './load.ts';

export interface Report extends Workload, Measurement {
  readonly partitions: number;
  readonly replicas: number;
  readonly engine: string;
  readonly durability: string;
}

const SATURATED = 0.85;

function row(stage: string, { messages, messagesPerSecond, mibPerSecond, latencyMs }: Stage): Row {
  const ms = (value: number | undefined) => (value === undefined ? '-' : Number(value.toPrecision(3)));
  return {
    stage,
    messages,
    'msg/s': Math.round(messagesPerSecond),
    'MiB/s': Number(mibPerSecond.toPrecision(3)),
    'p50 ms': ms(latencyMs?.p50),
    p90: ms(latencyMs?.p90),
    p99: ms(latencyMs?.p99),
    'p99.9': ms(latencyMs?.p999),
    max: ms(latencyMs?.max),
  };
}

export function reportText(report: Report): string {
  const { rate, ack, endToEnd, unsent } = report;
  const pace = rate === null ? `with up to ${report.inFlight} in flight` : `at ${rate}/s`;
  const setup = (['partitions', 'replicas', 'engine', 'durability', 'acks'] as const).map(
    (key) => `${key}=${report[key]}`,
  );
  const lines = [
    `Messages of ${report.sizeBytes} bytes for ${showTime(report.durationMs)} ${pace}`,
    setup.join(' '),
    '',
    table([row('ack', ack), ...(endToEnd === null ? [] : [row('end-to-end', endToEnd)])]),
  ];
  if (unsent > 0) lines.push('', `The rate was not reached: ${unsent} due messages were never sent.`);
  if (report.skipped > 0) lines.push('', `The consumer fell behind retention and skipped ${report.skipped} messages.`);
  if (report.clientUtilization > SATURATED)
    lines.push(
      '',
      'This command was short of CPU, so the broker may be faster. Run several copies, on other machines.',
    );
  return lines.join('\n');
}
