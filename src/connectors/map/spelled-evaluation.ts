/**
 * Source text for the sandbox's realm, which lets the library evaluate the data of spelling.ts. Paths, variables and
 * constructors pass a spelled number on as it is. Operators, conditions and functions that compute get its double.
 */
import { compareDecimals } from '../../records/values/compare-decimals.ts';

export const SPELLED_EVALUATION = `
  const compareDecimals = ${compareDecimals};
  const { unwrap } = spelling;
  /** A copy keeps the flags that the library sets on a sequence. */
  const unwrapItems = (value) => {
    if (!Array.isArray(value)) return unwrap(value);
    const items = value.map(unwrapItems);
    return items.every((item, at) => item === value[at]) ? value : Object.assign([], value, items);
  };
  const unwrapAll = (value) => {
    if (typeof unwrap(value) !== 'object' || value === null || value._jsonata_lambda === true) return unwrap(value);
    if (Array.isArray(value)) return value.map(unwrapAll);
    return Object.fromEntries(Object.entries(value).map(([name, member]) => [name, unwrapAll(member)]));
  };
  /** Two operands in the same order as these. The doubles that replace long numbers differ, but may be out of order. */
  const comparable = (...operands) => {
    const [left, right] = operands.map(unwrap);
    if (left === right || !Number.isFinite(left) || !Number.isFinite(right) || exact.originals.size === 0) return { left, right };
    return { left: compareDecimals(...[left, right].map((one) => exact.originals.get(String(one)) ?? String(one))), right: 0 };
  };

  /** Validation may insert the context, and put an argument into an array. */
  const adaptSignature = (signature) => {
    const { validate } = signature;
    signature.validate = (given, context) => {
      if (!exact.isSpelled) return validate(given, context);
      const plain = given.map(unwrapItems);
      let at = 0;
      return validate(plain, unwrap(context)).map((one) => {
        if (Object.is(one, plain[at])) return given[at++];
        return Array.isArray(one) && one.length === 1 && one[0] === plain[at] ? [given[at++]] : one;
      });
    };
  };

  const callNode = (value, ...operands) => ({ type: 'function', procedure: { type: 'value', value }, arguments: operands });
  const adaptTree = (ast, text) => {
    const nodes = spelling.nodesOf(ast);
    for (const [node, literal] of spelling.literalsOf(ast, text))
      Object.defineProperty(node, 'value', { get: () => spelling.numberOf(exact.doubles.get(literal) ?? literal) });
    for (const node of nodes) {
      const pass = (convert, ...names) => {
        for (const name of names) node[name] = callNode(convert, node[name]);
      };
      if (node.type === 'binary' && /^[<>]/.test(node.value)) {
        const pair = { type: 'variable', value: 'the operands' };
        const [lhs, rhs] = ['left', 'right'].map((side) => callNode((both) => both[side], pair));
        const bind = { type: 'bind', lhs: pair, rhs: callNode(comparable, node.lhs, node.rhs) };
        Object.assign(node, { type: 'block', expressions: [bind, { type: 'binary', value: node.value, position: node.position, lhs, rhs }] });
      } else if (node.type === 'binary') pass(node.value === '&' ? unwrap : node.value.endsWith('=') ? unwrapAll : unwrapItems, 'lhs', 'rhs');
      else if (node.type === 'condition') pass(unwrapItems, 'condition');
      else if (node.type === 'filter' && node.expr.type !== 'number') pass(unwrapItems, 'expr');
      else if (node.type === 'transform') pass(unwrapItems, 'pattern', 'update');
      else if (node.type === 'lambda' && node.signature) adaptSignature(node.signature);
      // A negation, a sort term or a part of a template.
      else if (node.expression) pass(unwrap, 'expression');
    }
  };

  const copying = (run, ...given) => run(...given);
  const computing = (run, ...given) => run(...given.map(unwrapItems));
  const testing = (run, items, test) => {
    const unwrapped = async function (...given) {
      return unwrapItems(await test.apply(this, given));
    };
    return run(items, test && Object.assign(unwrapped, { arity: test.arity ?? test.length ?? test.arguments?.length }));
  };
  /** For a function that returns some of its items. Of equal items, the earlier one comes first. */
  const selecting = async (run, items) => {
    if (!Array.isArray(items)) return run(items);
    const plain = Object.assign([], items, items.map(unwrapAll));
    const given = new Map(plain.map((item) => [item, []]));
    for (let at = items.length - 1; at >= 0; at--) given.get(plain[at]).push(items[at]);
    const result = await run(plain);
    const restore = (item) => given.get(item)?.pop() ?? item;
    return Array.isArray(result) ? Object.assign(result, result.map(restore)) : restore(result);
  };
  const ADAPTERS = new Map(Object.entries({
    ...Object.fromEntries('append reverse shuffle zip map reduce each merge lookup clone count exists'.split(' ').map((name) => [name, copying])),
    ...{ filter: testing, single: testing, sift: testing, distinct: selecting, min: selecting, max: selecting },
    sort: (run, items, test) => (test ? testing : selecting)(run, items, test),
    string: (run, value, ...rest) => run(unwrap(value), ...rest),
    // The library shows the tree of the text only to its hook for debuggers.
    eval: async function (run, text, ...rest) {
      await adaptFunctions(text ?? '');
      const { environment } = this;
      let hook = (ast) => {
        hook = undefined;
        adaptTree(ast, text);
      };
      this.environment = { ...environment, lookup: (name) => (name === Symbol.for('jsonata.__evaluate_entry') ? hook : environment.lookup(name)) };
      return run(text, ...rest);
    },
  }));
  const adapted = new Set();
  const adaptFunctions = async (text) => {
    for (const name of new Set(text.match(/(?<=\\$)[a-z]\\w*/g))) {
      const builtIn = adapted.has(name) ? undefined : await module.exports('$' + name).evaluate({});
      if (builtIn === undefined) continue;
      adapted.add(name);
      adaptSignature(builtIn.signature);
      const adapter = ADAPTERS.get(name) ?? computing;
      wrapFunction(builtIn, function (run, ...given) {
        return exact.isSpelled ? adapter.call(this, run, ...given) : run(...given);
      });
    }
  };
`;
