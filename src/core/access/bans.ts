/** Decides whom a ban applies to. Providers vary the case of their names, so that does not matter for those. */

import { parseRange, rangeKey } from '../../base/address-range.ts';
import type { Ban } from '../../model/access/access.ts';
import { type Principal, SSO_GROUP } from '../../model/access/principal.ts';
import { murmur2 } from '../../records/key-hash.ts';

const digestOf = (group: string): string =>
  `${(murmur2(new TextEncoder().encode(group.toLowerCase())) >>> 0).toString(36)},`;

export const digestsOf = (groups: readonly string[]): string => `,${groups.map(digestOf).join('')}`;

export function isNamed({ user, groups, otherGroups }: Principal, name: string): boolean {
  if (groups === undefined) return name === user;
  const lower = name.toLowerCase();
  if ([user, ...groups].some((own) => own.toLowerCase() === lower)) return true;
  return name.startsWith(SSO_GROUP) && otherGroups?.includes(`,${digestOf(name)}`) === true;
}

export const endOf = ({ until }: Ban): number => until ?? Number.POSITIVE_INFINITY;

/** Finds the bans of a principal by its names and its address, without trying the others. */
export class BanIndex {
  readonly #bans: readonly Ban[];
  /** Positions of bans: by the name in lower case, by a group's digest, and by the key of an address range. */
  readonly #positions = new Map<string, number[]>();
  readonly #hostBits = new Set<bigint>();
  /** An unknown address may be any, so every ban of an address applies to it. */
  readonly #longestOfAnAddress: number[];

  constructor(bans: readonly Ban[]) {
    this.#bans = bans.toSorted((a, b) => Number(endOf(a) < endOf(b)) - Number(endOf(a) > endOf(b)));
    const first = this.#bans.findIndex(({ type }) => type !== 'user');
    this.#longestOfAnAddress = first < 0 ? [] : [first];
    for (const [position, ban] of this.#bans.entries())
      for (const key of this.#keysOf(ban)) this.#positions.set(key, this.#at(key).concat(position));
  }

  /** The ban that lasts longest. It may have ended. */
  longest(principal: Principal, address: bigint | null | 'unknown'): Ban | undefined {
    if (this.#bans.length === 0) return undefined;
    const { user, groups = [], otherGroups = '' } = principal;
    const names = [user, ...groups].map((name) => `user ${name.toLowerCase()}`);
    const digests = otherGroups.split(',').map((digest) => `digest ${digest},`);
    const ofNames = [...names, ...digests]
      .flatMap((key) => this.#at(key))
      .filter((position) => isNamed(principal, (this.#bans[position] as Ban).name));
    return this.#bans[Math.min(...ofNames, ...this.#ofAddress(address))];
  }

  #ofAddress(address: bigint | null | 'unknown'): number[] {
    if (address === 'unknown') return this.#longestOfAnAddress;
    return address === null ? [] : [...this.#hostBits].flatMap((bits) => this.#at(rangeKey(address, bits)));
  }

  #keysOf({ type, name }: Ban): string[] {
    if (type === 'user')
      return [`user ${name.toLowerCase()}`, ...(name.startsWith(SSO_GROUP) ? [`digest ${digestOf(name)}`] : [])];
    const range = parseRange(name);
    if (range === null) return [];
    this.#hostBits.add(range.hostBits);
    return [rangeKey(range.address, range.hostBits)];
  }

  #at(key: string): number[] {
    return this.#positions.get(key) ?? [];
  }
}
