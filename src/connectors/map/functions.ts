/** Finds the functions and inputs that an expression needs. JSONata itself would only tell for each message. */
import type jsonata from 'jsonata';

interface Node {
  readonly type?: string;
  readonly value?: unknown;
  readonly procedure?: Node;
  readonly lhs?: Node;
  readonly arguments?: readonly Node[];
  readonly steps?: readonly Node[];
  readonly focus?: string;
}

/** Returns a name that is called, but is neither built in nor bound anywhere in the expression. */
export async function findUnknownFunction(compile: typeof jsonata, text: string): Promise<string | undefined> {
  const [called, bound] = [new Set<unknown>(), new Set<unknown>()];
  const nodes = new Set([compile(text).ast() as Node]);
  for (const node of nodes) {
    if (node.procedure?.type === 'variable') called.add(node.procedure.value);
    if (node.type === 'bind') bound.add(node.lhs?.value);
    if (node.type === 'lambda') for (const { value } of node.arguments ?? []) bound.add(value);
    bound.add(node.focus);
    for (const child of Object.values(node)) if (typeof child === 'object' && child !== null) nodes.add(child);
  }
  for (const name of [...called].filter((one) => !bound.has(one)).map(String))
    if (/^\w+$/.test(name) && (await compile(`$${name}`).evaluate({})) === undefined) return name;
  return undefined;
}

/** The variables that an expression reads, with `$` for the value. One like `id ? id : $key` requires none. */
export async function requiredInputsOf(text: string): Promise<ReadonlySet<unknown>> {
  const root = (await import('jsonata')).default(text).ast() as Node;
  const inputs = new Set<unknown>();
  const nodes = new Set([root]);
  for (const node of nodes) {
    if (node.type === 'variable') inputs.add(node.value || '$');
    if (['name', 'wildcard', 'descendant'].includes(node.type ?? '')) inputs.add('$');
    for (const child of node.steps?.slice(0, 1) ?? Object.values(node))
      if (typeof child === 'object' && child !== null) nodes.add(child);
  }
  const hasFallback =
    root.type === 'condition' && [...inputs].some((name) => /^(key(Data|Integer|Base64)?|headers)$/.test(String(name)));
  return hasFallback ? new Set() : inputs;
}
