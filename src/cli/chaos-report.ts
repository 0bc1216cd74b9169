/** Renders a chaos report as text, in words that the HTML report shares. */
import { readFileSync } from 'node:fs';
import { printable } from '../base/printable.ts';
import type { ManualSection } from '../model/manual/manual.ts';
import { fileUrlOf } from '../model/manual/manual-file.ts';
import type { ChaosAnomalies, ChaosExplanation, ChaosReport } from '../model/operations/chaos.ts';

const VERDICTS = { passed: 'PASSED', failed: 'FAILED', none: 'NO VERDICT' };
const CHECK_VERDICTS = { passed: 'passed', failed: 'failed', none: 'no verdict' };
const PARTIES = {
  application: 'The application broke its promise',
  broker: 'The broker broke its promise',
  unknown: 'The history cannot tell whose fault it was',
};
const OUTPUT_LINES = 25;

const describe = ({ lost, duplicated, reordered }: ChaosAnomalies): string =>
  `${lost} lost, ${duplicated} duplicated, ${reordered} reordered`;

export const headlineOf = ({ verdict, seed, faults }: ChaosReport): string =>
  `${VERDICTS[verdict]} with seed ${seed} and ${faults.length} ${faults.length === 1 ? 'fault' : 'faults'}`;
export const titleOf = ({ id, party }: ChaosExplanation): string =>
  `${PARTIES[party]}${id === null ? '' : `: message ${id}`}`;
export const timeText = (atMs: number | null): string =>
  atMs === null ? 'at the end' : `${(atMs / 1_000).toFixed(2)} s`;
/** The page of the manual that is installed with this release. */
const manualUrl = ({ manual }: ChaosExplanation): URL => fileUrlOf(manual as ManualSection);

/** The Markdown of the manual's section with the cure, from its title on. Undefined if the manual is not installed. */
export function cureOf(explanation: ChaosExplanation): string | undefined {
  try {
    return readFileSync(manualUrl(explanation), 'utf8')
      .replaceAll('\r', '')
      .split('\n## ')
      .find((section) => section.split('\n', 1)[0]?.toLowerCase().replaceAll(' ', '-') === explanation.cause);
  } catch {
    return undefined;
  }
}

export function summaryOf(report: ChaosReport): [label: string, text: string][] {
  const { producer, faults } = report;
  const kinds = [...new Set(faults.map(({ kind }) => kind))].map((kind) => {
    const count = faults.filter((fault) => fault.kind === kind).length;
    return count === 1 ? kind : `${kind} (${count})`;
  });
  const hasConsumer = producer === undefined || report.processed > 0;
  const rows: Record<string, readonly (string | false | undefined)[]> = {
    faults: [kinds.join(', ')],
    log: [`${report.acknowledged} acknowledged: ${describe(report.log)}`],
    consumer: [hasConsumer && `${report.processed} processed: ${describe(report.consumer)}`],
    producer: [producer && `${producer.sent} sent: ${producer.lost} lost, ${producer.duplicated} duplicated`],
    check: [report.check && CHECK_VERDICTS[report.check.verdict]],
    'slowest ack': [`${report.unavailableMs} ms`],
    'longest wait': [hasConsumer && `${report.deliveryMs} ms from a send to its processing`],
    failure: report.failures,
    unfinished: report.unfinished,
    note: report.notes,
  };
  return Object.entries(rows).flatMap(([label, texts]) =>
    texts.flatMap((text): [string, string][] => (text ? [[label, text]] : [])),
  );
}

const outputBlock = (title: string, output: readonly string[]): string[] =>
  output.length === 0
    ? []
    : ['', title, ...output.slice(-OUTPUT_LINES).map((line) => `  ${line.replaceAll('\t', '  ')}`)];

export function chaosText(report: ChaosReport, { repeat = '', html = '' } = {}): string {
  const { explanations, programOutput, passed, check } = report;
  // Where a message's story explains the failure, the program's output is only in the HTML report.
  const showsOutput = explanations.length === 0 || explanations.some(({ id }) => id === null);
  const lines = [
    headlineOf(report),
    ...[...summaryOf(report), ...(html ? [['timeline', html] as const] : [])].map(
      ([label, text]) => `  ${label.padEnd(12)} ${text}`,
    ),
    ...explanations.flatMap((one) => [
      '',
      titleOf(one),
      ...one.story.map(({ atMs, text }) => `  ${timeText(atMs).padStart(10)}   ${text}`),
      `  ${one.summary}`,
      `  See ${manualUrl(one)}`,
    ]),
    ...outputBlock("The program's last output:", showsOutput ? programOutput : []),
    ...outputBlock("The check's last output:", check?.output ?? []),
  ];
  return [
    ...lines.map(printable),
    ...(repeat && !passed ? ['', 'To repeat this schedule of faults:', `  ${repeat}`] : []),
  ].join('\n');
}
