/** Works out the type of an expression's results from the type of its input, so that copied fields keep their schema types. */
import type { Layout, LayoutField, LayoutType } from '../../records/values/layout.ts';

type Node = Readonly<Record<'lhs' | 'rhs' | 'condition' | 'then' | 'else' | 'procedure', unknown>> & {
  readonly type: string;
  readonly value?: unknown;
  readonly stages?: readonly { readonly expr?: Node }[];
  readonly steps: readonly Node[];
  readonly expressions: readonly Node[];
  readonly arguments: readonly Node[];
};
type Variables = Map<unknown, number>;

/** Any other member of a node, such as a grouping, changes its type. */
const MEMBERS = new Set(
  'type value name position steps lhs rhs expressions condition then else procedure arguments stages predicate consarray'.split(
    ' ',
  ),
);

/** Types are indexes into `types`. JSONata does not tell an item from an array of it, and so an array may be either. */
class Inference {
  readonly types: LayoutType[];
  readonly unknown: number;
  readonly #nothing: number;

  constructor({ types }: Layout) {
    this.types = [...types];
    this.unknown = this.#add({ kind: 'union', branches: [] });
    this.#nothing = this.#add({ kind: 'null' });
  }

  of(given: unknown, input: number, variables: Variables): number {
    const node = given as Node | undefined;
    if (node === undefined) return this.#nothing;
    if (!Object.keys(node).every((key) => MEMBERS.has(key))) return this.unknown;
    const of = (part: unknown): number => this.of(part, input, variables);
    switch (node.type) {
      case 'value':
        return node.value === null ? this.#nothing : this.unknown;
      case 'variable':
        return node.value === '' ? input : (variables.get(node.value) ?? this.unknown);
      case 'name':
        return this.#fieldsOf(input)?.find(({ name }) => name === node.value)?.type ?? this.unknown;
      case 'path':
        return this.#path(node.steps, input, variables);
      case 'block': {
        const own = new Map(variables);
        return node.expressions.reduce((_, part) => this.of(part, input, own), this.#nothing);
      }
      case 'bind':
        return variables.set((node.lhs as Node).value, of(node.rhs)).get((node.lhs as Node).value) as number;
      case 'condition':
        return this.#either(of(node.then), of(node.else));
      case 'unary': {
        const pairs = node.value === '{' ? (node.lhs as [Node, Node][]) : undefined;
        if (!pairs?.every(([key]) => key.type === 'string')) return this.unknown;
        return this.#record(pairs.map(([key, value]) => ({ name: String(key.value), type: of(value) })));
      }
      case 'function': {
        const [list] = node.arguments;
        if ((node.procedure as Node).value !== 'merge' || list?.type !== 'unary' || list.value !== '[')
          return this.unknown;
        return list.expressions.map(of).reduce((one, other) => this.#either(one, other), this.#nothing);
      }
      default:
        return this.unknown;
    }
  }

  /** Looks through arrays and through unions with null. */
  itemOf(index: number): number {
    const type = this.types[this.#required(index)] as LayoutType;
    return this.#required(type.kind === 'array' ? type.items : index);
  }

  #path(steps: readonly Node[], input: number, variables: Variables): number {
    let [type, isSequence] = [input, false];
    for (const step of steps) {
      type = this.of(step, this.itemOf(type), variables);
      if (step.stages?.some(({ expr }) => expr?.type === 'number')) type = this.itemOf(type);
      isSequence ||= this.itemOf(type) !== this.#required(type);
    }
    return isSequence ? this.#add({ kind: 'array', items: this.itemOf(type) }) : type;
  }

  #required(index: number): number {
    const type = this.types[index] as LayoutType;
    const branches = type.kind === 'union' ? type.branches.filter((one) => this.types[one]?.kind !== 'null') : [];
    return branches.length === 1 ? (branches[0] as number) : index;
  }

  #fieldsOf(index: number): readonly LayoutField[] | undefined {
    const type = this.types[this.#required(index)] as LayoutType;
    return type.kind === 'record' ? type.fields : undefined;
  }

  /** Two records give one with the fields of both. */
  #either(one: number, other: number, isField = false): number {
    const [first, second] = [one, other].map((index) => JSON.stringify(this.types[this.#required(index)]));
    if (first === second || other === this.#nothing) return one;
    if (one === this.#nothing) return other;
    const [left, right] = [this.#fieldsOf(one), this.#fieldsOf(other)];
    return left && right && !isField ? this.#record([...left, ...right]) : this.unknown;
  }

  #record(fields: readonly LayoutField[]): number {
    const byName = new Map<string, number>();
    for (const { name, type } of fields) byName.set(name, this.#either(byName.get(name) ?? type, type, true));
    return this.#add({ kind: 'record', name: '', fields: Array.from(byName, ([name, type]) => ({ name, type })) });
  }

  #add(type: LayoutType): number {
    return this.types.push(type) - 1;
  }
}

/** A part whose type is not known is a union without branches. Returns undefined if that is the whole result. */
export function inferLayout(ast: unknown, input: Layout): Layout | undefined {
  const inference = new Inference(input);
  const start = input.roots[0] as number;
  const root = inference.itemOf(inference.of(ast, start, new Map([['$', start]])));
  return root === inference.unknown ? undefined : { format: input.format, types: inference.types, roots: [root] };
}
