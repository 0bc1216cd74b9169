/** The stages of the tests. Each is a folder of test/, with the subjects below it. */
import { globSync } from 'node:fs';
import { isAbsolute, join, matchesGlob, relative } from 'node:path';

export interface Stage {
  readonly name: string;
  readonly summary: string;
  /** How many files run at once for each core, if the stage runs alone. Files that wait for timers or disks share a core. */
  readonly filesPerCore: number;
}

const CLUSTERS_PER_CORE = 0.5;

export const STAGES: readonly Stage[] = [
  { name: 'unit', summary: 'state machines, codecs and single actors', filesPerCore: 2 },
  { name: 'smoke', summary: 'a few simulation seeds, a real kill and a real failover', filesPerCore: 1.5 },
  { name: 'cluster', summary: 'real clusters, with a failover for each protocol', filesPerCore: CLUSTERS_PER_CORE },
  { name: 'simulation', summary: 'whole nodes and clusters on a simulated clock, disk and network', filesPerCore: 1 },
  { name: 'external', summary: 'librdkafka, PostgreSQL, a browser and other outside programs', filesPerCore: 2 },
  { name: 'node', summary: 'every feature on a real node', filesPerCore: 2 },
  { name: 'slow', summary: 'long scenarios, which CI runs only on a schedule', filesPerCore: 1 },
];

/** Slow tests on real clusters. They run one after another, beside the other slow tests. */
const SLOW_CLUSTERS = 'test/slow/cluster/';

/** The stages of `npm test`. */
export const QUICK_STAGES: readonly string[] = ['unit', 'smoke'];

export const ROOT = join(import.meta.dirname, '..', '..');

/** Every file whose name looks like that of a test, whether or not a stage runs it. */
export const testFiles = (): string[] =>
  globSync('**/*.{test,spec}.{js,mjs,cjs,ts,mts,cts,tsx}', {
    cwd: ROOT,
    exclude: (path) => /node_modules$|^(dist|data|data-cluster)$/.test(path),
  }).map((path) => path.replaceAll('\\', '/'));

/** Returns undefined if no stage runs the file. AVA leaves out files and folders that begin with an underscore. */
export const stageOf = (file: string): Stage | undefined =>
  STAGES.find(({ name }) => file.startsWith(`test/${name}/`) && file.endsWith('.test.ts') && !file.includes('/_'));

export interface Queue {
  readonly files: readonly string[];
  readonly filesPerCore: number;
}

/** The files of all stages share one queue, so that those which wait overlap those which compute. */
export function queuesOf(all: readonly string[]): Queue[] {
  const { files = [], slowClusters = [] } = Object.groupBy(all, (file) =>
    file.startsWith(SLOW_CLUSTERS) ? 'slowClusters' : 'files',
  );
  return [
    { files, filesPerCore: Math.max(...files.map((file) => stageOf(file)?.filesPerCore ?? 1)) },
    { files: slowClusters, filesPerCore: CLUSTERS_PER_CORE },
  ].filter((queue) => queue.files.length > 0);
}

/**
 * A subject is a folder, a file or a word of their names, such as `mqtt` or `actors/journal`. A path or a glob that
 * begins with `test/` selects only those files.
 */
export function isAbout(file: string, subject: string): boolean {
  const wanted = (isAbsolute(subject) ? relative(ROOT, subject) : subject)
    .replaceAll('\\', '/')
    .replace(/^\.\/|\/$/g, '');
  if (wanted.startsWith('test/')) return matchesGlob(file, wanted) || file.startsWith(`${wanted}/`);
  const words = (path: string): string => `/${path.toLowerCase().replace('.test.ts', '').replaceAll('-', '/')}/`;
  return words(file.slice('test/'.length)).includes(words(wanted));
}
