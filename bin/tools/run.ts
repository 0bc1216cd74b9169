/** Runs a task of tasks.ts: `run.ts FAMILY [NAME] [ARGUMENTS]`. */
import { runStep } from './run-step.ts';
import { FAMILIES } from './tasks.ts';

async function main([script = '', ...words]: string[]): Promise<number> {
  const family = FAMILIES[script];
  if (family === undefined) throw new Error(`the first argument must be one of ${Object.keys(FAMILIES).join(', ')}`);
  const names = Object.keys(family.named);
  const usage = `Usage: npm run ${script} -- [NAME] [options]\nNames: ${names.join(', ')}`;
  const name = words[0]?.startsWith('-') ? undefined : words.shift();
  const steps = name === undefined ? family.unnamed : names.includes(name) ? family.named[name] : undefined;
  if (steps === undefined) {
    console.error(`There is no task "${name}".\n${usage}`);
    return 2;
  }
  if (steps.length > 1 && words.length > 0) {
    console.error(`This task runs several programs, and takes no options.\n${usage}`);
    return 2;
  }
  if (name === undefined && words.includes('--help')) console.log(`${usage}\n\nWithout a name:`);
  for (const step of steps) {
    const code = await runStep(step, words);
    if (code !== 0) return code;
  }
  return 0;
}

process.exitCode = await main(process.argv.slice(2));
