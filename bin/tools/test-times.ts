/** Keeps and reports what each test file has cost. test/support/preload.ts measures it. */
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { ROOT, STAGES, stageOf } from './stages.ts';

export interface FileTime {
  readonly cpuSeconds: number;
  readonly elapsedSeconds: number;
  readonly file: string;
}

/** The latest times of every file that has run in this checkout, costliest first. */
const KEPT = 'test-times.tsv';
const LISTED_FILES = 30;

/** Reads lines of CPU seconds, elapsed seconds and a file, separated by tabs. */
export function readTimes(path: string): FileTime[] {
  if (!existsSync(path)) return [];
  return [...readFileSync(path, 'utf8').matchAll(/^(.+)\t(.+)\t(.+)$/gm)].map(([, cpu, elapsed, file = '']) => ({
    cpuSeconds: Number(cpu),
    elapsedSeconds: Number(elapsed),
    file,
  }));
}

const costliestFirst = (times: Iterable<FileTime>): FileTime[] =>
  [...times].sort((a, b) => b.cpuSeconds - a.cpuSeconds);

export function keepTimes(times: readonly FileTime[]): void {
  const path = join(ROOT, KEPT);
  const latest = new Map([...readTimes(path), ...times].map((time) => [time.file, time]));
  const lines = costliestFirst(latest.values()).map(
    (time) => `${time.cpuSeconds}\t${time.elapsedSeconds}\t${time.file}\n`,
  );
  writeFileSync(path, lines.join(''));
}

/** The CPU time of each stage, and the costliest files of a large run. */
export function describeTimes(times: readonly FileTime[]): string {
  const row = (name: string, files: readonly FileTime[]): string => {
    const total = (column: 'cpuSeconds' | 'elapsedSeconds'): string =>
      files
        .reduce((sum, time) => sum + time[column], 0)
        .toFixed(0)
        .padStart(9);
    return `${total('cpuSeconds')}${total('elapsedSeconds')}  ${name}`;
  };
  const costliest = times.length > LISTED_FILES ? costliestFirst(times).slice(0, LISTED_FILES) : [];
  return [
    `    CPU s  elapsed  (every file is in ${KEPT})`,
    ...costliest.map((time) => row(time.file, [time])),
    ...STAGES.flatMap((stage) => {
      const files = times.filter(({ file }) => stageOf(file) === stage);
      return files.length > 0 ? [row(`the ${files.length} files of ${stage.name}`, files)] : [];
    }),
  ].join('\n');
}
