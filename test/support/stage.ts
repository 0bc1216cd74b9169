/** Keeps a test from using more than the folder of its stage says that it needs. */

const STAGES_WITH = {
  'a real node': ['smoke', 'node', 'cluster', 'external', 'slow'],
  'an optional package': ['node', 'cluster', 'external', 'slow'],
  'a real cluster': ['smoke', 'cluster', 'external', 'slow/cluster'],
  'an outside program': ['external', 'slow'],
} as const;

/** Undefined in a benchmark or another program that AVA has not started. */
let testFile: string | undefined;

/** @param path relative to the project's root. */
export function setTestFile(path: string): void {
  testFile = path.replaceAll('\\', '/');
}

export function checkStageHas(what: keyof typeof STAGES_WITH): void {
  const folders = STAGES_WITH[what].map((stage) => `test/${stage}/`);
  if (testFile === undefined || folders.some((folder) => testFile?.startsWith(folder))) return;
  throw new Error(`${testFile} cannot use ${what}; move it to one of ${folders.join(', ')}`);
}
