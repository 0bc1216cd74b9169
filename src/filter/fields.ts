/** The fields of the value that a filter names. One pass over the value finds them all. */
import { Decimal, type Decoded, type Step, Unreadable } from '../records/values/cursor.ts';
import type { LayoutOf } from '../records/values/layout.ts';
import { readValue } from '../records/values/read-value.ts';
import { OPAQUE, type Value } from './conditions.ts';

type Tree = Map<Step, Tree>;

export function selectionOf(paths: readonly (readonly Step[])[]): Tree {
  const root: Tree = new Map();
  for (const path of paths)
    path.reduce((tree, step) => tree.get(step) ?? (tree.set(step, new Map()).get(step) as Tree), root);
  return root;
}

/** Reads the value when the first field is needed, so a condition on a header can spare that. */
export function fieldsOf(
  value: Uint8Array | null | undefined,
  selection: Tree,
  layoutOf: LayoutOf | undefined,
  onUnreadable?: (reason: string) => void,
) {
  const roots: (Decoded | Unreadable)[] = [];
  return (path: readonly Step[], asDigits = false): Value => {
    const at = Number(asDigits);
    if (roots[at] === undefined) roots[at] = value ? readValue(value, selection, layoutOf, undefined, asDigits) : null;
    const root = roots[at];
    if (root instanceof Unreadable) onUnreadable?.(root.message);
    let found = root instanceof Unreadable ? null : root;
    for (const step of path) found = found instanceof Map ? (found.get(step) ?? null) : null;
    if (found instanceof Decimal) return asDigits ? `${found.unscaled}e-${found.scale}` : found.toNumber();
    return typeof found === 'object' && found !== null ? OPAQUE : found;
  };
}
