/** The persisted state of a classic group: its last completed generation. */
import { assert } from '../../base/assert.ts';
import type { GroupRecord } from './record.ts';

type Assigned = Extract<GroupRecord, { readonly type: 'assigned' }>;

/** Spread into snapshot records, so these property names are part of the disk format. */
export interface StoredMember extends Omit<Assigned, 'group' | 'type' | 'member'> {
  readonly id: string;
}

/** Shared by all empty generations to save memory. Never modified. */
const NO_MEMBERS = new Map<string, StoredMember>();

export class Generation {
  readonly number: number;
  readonly protocolType: string;
  readonly protocol: string;
  readonly leader: string;
  #members = NO_MEMBERS;

  constructor(record: Extract<GroupRecord, { readonly type: 'generation' }>) {
    this.number = record.generation;
    this.protocolType = record.protocolType;
    this.protocol = record.protocol;
    this.leader = record.leader;
  }

  get members(): ReadonlyMap<string, StoredMember> {
    return this.#members;
  }

  apply({ group, type: _, member: id, ...stored }: Assigned): void {
    assert(!this.#members.has(id), `${id} is in generation ${this.number} of ${group} twice`);
    if (this.#members === NO_MEMBERS) this.#members = new Map();
    this.#members.set(id, { id, ...stored });
  }

  *snapshot(group: string): Generator<GroupRecord> {
    const { protocolType, protocol, leader } = this;
    yield { group, type: 'generation', generation: this.number, protocolType, protocol, leader };
    for (const { id, ...stored } of this.#members.values()) yield { group, type: 'assigned', member: id, ...stored };
  }
}
