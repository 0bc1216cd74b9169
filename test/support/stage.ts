/** Keeps a test from using more than the folder of its stage says that it needs. */

const STAGES_WITH = {
  'a real node': ['smoke', 'node', 'cluster', 'external', 'slow'],
  'an optional package': ['node', 'cluster', 'external', 'slow'],
  'a real cluster': ['smoke', 'cluster', 'external', 'slow'],
  'an outside program': ['external', 'slow'],
} as const;

/** Undefined in a benchmark or another program that AVA has not started. */
let stage: string | undefined;

export function enterStage(name: string | undefined): void {
  stage = name;
}

export function checkStageHas(what: keyof typeof STAGES_WITH): void {
  const allowed: readonly string[] = STAGES_WITH[what];
  if (stage === undefined || allowed.includes(stage)) return;
  throw new Error(`a test in test/${stage}/ cannot use ${what}; move it to one of the stages ${allowed.join(', ')}`);
}
