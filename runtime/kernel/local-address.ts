/** An address that remembers its actor's cell, which saves a lookup by name for each message. It serializes like any other. */
import type { NodeId } from '../../src/model/ids.ts';
import type { Address } from '../actor.ts';

interface Named {
  /** The name no longer belongs to this cell. */
  readonly isGone: boolean;
}

export class LocalAddress implements Address {
  readonly node: NodeId;
  readonly name: string;
  readonly incarnation: number;
  #cell: Named | undefined = undefined;
  #cells: unknown = undefined;

  constructor(node: NodeId, name: string, incarnation: number) {
    this.node = node;
    this.name = name;
    this.incarnation = incarnation;
  }

  static find<Cell extends Named>(cells: ReadonlyMap<string, Cell>, address: Address): Cell | undefined {
    if (!(#cell in address)) return cells.get(address.name);
    if (address.#cells !== cells || address.#cell?.isGone !== false) {
      address.#cells = cells;
      address.#cell = cells.get(address.name);
    }
    return address.#cell as Cell | undefined;
  }
}
