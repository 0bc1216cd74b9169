/** Values by MQTT topic name, searchable by filter. */

interface Node<T> {
  value: T | undefined;
  children: Map<string, Node<T>> | null;
}

const NODE_BYTES = 96;
const MAP_BYTES = 184;

export class NameTree<T> {
  readonly #root: Node<T> = { value: undefined, children: null };
  size = 0;
  /** Estimated memory in use, without the values. */
  bytes = 0;

  /** The memory of a name that shares no level with another. */
  static bytesMaxOf(name: string): number {
    return name.length + name.split('/').length * (NODE_BYTES + MAP_BYTES);
  }

  get(name: string): T | undefined {
    let node: Node<T> | undefined = this.#root;
    for (const level of name.split('/')) node = node?.children?.get(level);
    return node?.value;
  }

  set(name: string, value: T): void {
    let node = this.#root;
    for (const level of name.split('/')) {
      if (node.children === null) this.bytes += MAP_BYTES;
      node.children ??= new Map();
      let child = node.children.get(level);
      if (child === undefined) {
        child = { value: undefined, children: null };
        node.children.set(level, child);
        this.bytes += NODE_BYTES + level.length;
      }
      node = child;
    }
    if (node.value === undefined) this.size++;
    node.value = value;
  }

  delete(name: string): void {
    this.#delete(this.#root, name.split('/'), 0);
  }

  values(): T[] {
    const found: T[] = [];
    collect(this.#root, found);
    return found;
  }

  match(filter: string): T[] {
    const found: T[] = [];
    search(this.#root, filter.split('/'), 0, found);
    return found;
  }

  #delete(node: Node<T>, levels: readonly string[], depth: number): void {
    const level = levels[depth];
    if (level === undefined) {
      if (node.value !== undefined) this.size--;
      node.value = undefined;
      return;
    }
    const child = node.children?.get(level);
    if (node.children === null || child === undefined) return;
    this.#delete(child, levels, depth + 1);
    if (child.value !== undefined || child.children !== null) return;
    node.children.delete(level);
    this.bytes -= NODE_BYTES + level.length;
    if (node.children.size > 0) return;
    node.children = null;
    this.bytes -= MAP_BYTES;
  }
}

function collect<T>({ value, children }: Node<T>, into: T[]): void {
  if (value !== undefined) into.push(value);
  for (const child of children?.values() ?? []) collect(child, into);
}

function search<T>({ value, children }: Node<T>, levels: readonly string[], depth: number, into: T[]): void {
  const level = levels[depth];
  if (value !== undefined && (level === undefined || level === '#')) into.push(value);
  if (level === undefined || children === null) return;
  if (level !== '+' && level !== '#') {
    const child = children.get(level);
    if (child !== undefined) search(child, levels, depth + 1, into);
    return;
  }
  for (const [name, child] of children) {
    if (depth === 0 && name[0] === '$') continue; // [MQTT-4.7.2-1]
    if (level === '#') collect(child, into);
    else search(child, levels, depth + 1, into);
  }
}
