/**
 * Source text for the sandbox's realm, which keeps the digits of numbers that an expression turns into text or back.
 * It declares the `JSON` that the library uses for `$string`, `&` and `$clone`. See numbers.ts for the replacements.
 */
import { STRING_OR_NUMBER } from './numbers.ts';
import { createSpelling } from './spelling.ts';

export const EXACT_TEXT = `
  const plainJson = globalThis.JSON;
  const spelling = (${createSpelling})(${STRING_OR_NUMBER});
  /** The present input's JSON, and its replaced numbers in both directions. */
  const NONE = new Map();
  let exact = { json: '', originals: NONE, doubles: NONE };
  const useNumbers = (json, pairs, isSpelled, isOrdered) => {
    exact = { json: json ?? '', originals: pairs ? new Map(pairs) : NONE, doubles: NONE, isSpelled, isOrdered };
    if (pairs) exact.doubles = new Map(pairs.map(([double, original]) => [original, double]));
  };
  const swap = (text, map) => (map.size === 0 ? text : text?.replace(${STRING_OR_NUMBER}, (token) => map.get(token) ?? token));
  const isCopied = (value) =>
    typeof value === 'number' && String(value).length > 16 && (exact.tokens ??= new Set(exact.json.match(${STRING_OR_NUMBER}))).has(String(value));
  const parse = (text) => (exact.isSpelled ? spelling.parse(text, exact.isOrdered) : plainJson.parse(text));
  const stringify = (...given) => (exact.isSpelled ? spelling : plainJson).stringify(...given);
  // The library builds every object of a result this way.
  const { create } = Object;
  Object.create = (prototype) => (prototype === null && exact.isOrdered ? spelling.orderedObject() : create(prototype));
  const JSON = {
    parse: (text) => parse(swap(text, exact.doubles)),
    // The library's replacer rounds fractions to 15 digits.
    stringify: (data, replace, space) =>
      swap(stringify(data, replace && ((key, value) => (isCopied(value) ? value : replace(key, value))), space), exact.originals),
  };
  const wrapFunction = (builtIn, wrapper) => {
    const { implementation } = builtIn;
    builtIn.implementation = function (...given) {
      return wrapper.call(this, implementation.bind(this), ...given);
    };
    // The library reads a function's parameters from its length and its source.
    Object.defineProperties(builtIn.implementation, { length: { value: implementation.length }, toString: { value: () => String(implementation) } });
  };
  const guardFunctions = async (compile) => {
    for (const name of ['number', 'formatNumber', 'formatInteger', 'formatBase'])
      wrapFunction(await compile('$' + name).evaluate({}), (run, value, ...rest) => {
        if (name === 'number' && exact.doubles.has(value)) return Number(exact.doubles.get(value));
        const result = run(value, ...rest);
        const digits = name === 'number' ? value : (exact.originals.get(String(value)) ?? String(value));
        const isLong = typeof digits === 'string' && /^-?\\d+$/.test(digits) && !Number.isSafeInteger(Number(digits));
        if (isLong && String(result) !== digits) throw new Error('$' + name + ' would change the digits of ' + digits);
        return result;
      });
  };
`;
