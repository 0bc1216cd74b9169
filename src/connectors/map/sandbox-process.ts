/**
 * Entry point of the process that runs the JSONata library. The library lives in a realm of its own, which has no
 * modules, timers or code generation, and exchanges only text with this one. A timeout also interrupts a regular expression.
 */
import { readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { type Context, createContext, Script } from 'node:vm';
import { jsonRepairScript } from '../../../runtime/json-parse.ts';
import { enforceLimits } from '../../../runtime/processes/limits.ts';
import { processorMs } from '../../schemas/time-limit.ts';
import { EXACT_TEXT } from './exact-text.ts';
import type { Outcome, SandboxRequest } from './sandbox-pool.ts';
import { SPELLED_EVALUATION } from './spelled-evaluation.ts';

/** No further input is begun after this time, or after this much output. */
const SLICE_MS = 50;
const SLICE_CHARS = 4_000_000;
const STARVED_ATTEMPTS_MAX = 10;

/** Local names, because a lookup on a realm's global object is slow. */
const BUILT_INS =
  'Array, Object, Symbol, Promise, String, Number, Math, Date, RegExp, Error, Map, Set, isNaN, isFinite';

const setUp = new Script(`(() => {
  const { ${BUILT_INS} } = globalThis;
  ${jsonRepairScript()}
  ${EXACT_TEXT}
  ${SPELLED_EVALUATION}
  const module = { exports: {} };
  const exports = module.exports;
  ${readFileSync(createRequire(import.meta.url).resolve('jsonata'), 'utf8')}
  ;
  for (const type of [Array, Object, Promise, String, Number, Function, RegExp]) Object.freeze(type.prototype);
  void guardFunctions(module.exports);
  const compiled = [new Map(), new Map()];
  const onlyData = (_, value) => {
    if (typeof value === 'function' || value?._jsonata_function === true || value?._jsonata_lambda === true)
      throw new Error('the result has a function in it');
    if (typeof value === 'number' && !isFinite(value)) throw new Error('the result has the number ' + value + ' in it');
    return value;
  };
  const compile = async (text, isSpelled) => {
    useNumbers(null);
    // An adapted tree is up to four times as deep.
    const expression = module.exports(text, { stack: isSpelled ? 4000 : 1000 });
    if (isSpelled) adaptTree(expression.ast(), text);
    if (isSpelled) await adaptFunctions(text);
    compiled[Number(isSpelled)].set(text, expression);
    return expression;
  };
  const evaluate = async (text, [json, variables, isSpelled = false, originals]) => {
    const expression = compiled[Number(isSpelled)].get(text) ?? (await compile(text, isSpelled));
    useNumbers(json, originals, isSpelled, isSpelled && (text.includes('$eval') || [json ?? '', variables, text].some(spelling.hasIntegerName)));
    try {
      const result = await expression.evaluate(json === null ? undefined : parse(json), parse(variables));
      const items = Array.isArray(result) ? Array.from(result) : [result];
      return items.filter((item) => item !== undefined).map((item) => stringify(item, onlyData));
    } catch (error) {
      return String(error.message).slice(0, 1000) + (error.position === undefined ? '' : ' at position ' + error.position);
    }
  };
  globalThis.run = async (text) => {
    const { expression, inputs, resultCharsMax, resultsMax } = plainJson.parse(text);
    const outcomes = (globalThis.outcomes = []);
    const startedAt = Date.now();
    let total = 0;
    for (const input of inputs) {
      const outcome = await evaluate(expression, input);
      const chars = typeof outcome === 'string' ? 0 : outcome.reduce((sum, json) => sum + json.length, 0);
      if (chars > resultCharsMax) outcomes.push('the result has ' + chars + ' characters; the limit is ' + resultCharsMax);
      else if (chars > 0 && outcome.length > resultsMax)
        outcomes.push('the result has ' + outcome.length + ' items; the limit is ' + resultsMax);
      else outcomes.push(outcome);
      total += chars;
      if (total > ${SLICE_CHARS} || Date.now() - startedAt > ${SLICE_MS}) break;
    }
  };
})()`);
const run = new Script('void run(request)');
const collect = new Script('JSON.stringify(outcomes)');

function createRealm(): Context {
  const realm = createContext(Object.create(null), {
    codeGeneration: { strings: false, wasm: false },
    microtaskMode: 'afterEvaluate',
  });
  setUp.runInContext(realm);
  return realm;
}

let realm = createRealm();

/** Returns the outcomes of at least the first input. */
function evaluate(request: SandboxRequest): Outcome[] {
  const { deadlineMs } = request;
  const late = `it did not finish within its deadline of ${deadlineMs} ms`;
  for (let attempt = 1; attempt <= STARVED_ATTEMPTS_MAX; attempt++) {
    const before = processorMs();
    realm.request = JSON.stringify(request);
    realm.outcomes = null;
    try {
      run.runInContext(realm, { timeout: attempt * (deadlineMs + SLICE_MS) });
      return JSON.parse(collect.runInContext(realm));
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== 'ERR_SCRIPT_EXECUTION_TIMEOUT') throw error;
    }
    const finished: Outcome[] = JSON.parse(collect.runInContext(createContext({ outcomes: realm.outcomes }))) ?? [];
    // The interrupted realm may still have work queued.
    realm = createRealm();
    // A message is not to blame for the time that a busy or paused machine has taken.
    if (processorMs() - before >= deadlineMs / 2) return [...finished, late];
    if (finished.length > 0) return finished;
  }
  return [late];
}

enforceLimits();
process.on('message', (request: SandboxRequest) => process.send?.(evaluate(request)));
process.send?.([]);
