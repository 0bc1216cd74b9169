/**
 * Maps places to their owners and back. The entries are packed into one buffer and chained from two hash tables,
 * because Maps of strings exhaust a plugin's memory at under a million keys. All texts are Latin-1.
 */
import { randomInt } from 'node:crypto';

export const OWNER_CHARS = 16;

/** An entry's fields, in 32-bit words. The first two link to the next entry of each chain, or are 0. */
const [BY_PLACE, BY_OWNER, PLACE_LENGTH, OWNER] = [0, 1, 2, 3];
const PLACE = OWNER + OWNER_CHARS / 4;
const BYTES_PER_BUCKET = 128;

const wordsOf = (place: string): number => PLACE + Math.ceil(place.length / 4);

export class OwnerTable {
  /** The heads of the chains, followed by the entries. Pages take memory only once they are written. */
  readonly #words: Uint32Array;
  readonly #bytes: Buffer;
  readonly #buckets: number;
  readonly #seed = randomInt(2 ** 31);
  /** The chains of unused entries, by their size. */
  readonly #free = new Map<number, number>();
  #end: number;

  constructor(bytesMax: number) {
    this.#words = new Uint32Array(bytesMax / 4);
    this.#bytes = Buffer.from(this.#words.buffer);
    this.#buckets = bytesMax / BYTES_PER_BUCKET;
    this.#end = 2 * this.#buckets;
  }

  ownerOf(place: string): string | undefined {
    const entry = this.#find(place);
    return entry === 0 ? undefined : this.#ownerAt(entry);
  }

  placesOf(owner: string): string[] {
    const places: string[] = [];
    for (let entry = this.#at(this.#head(BY_OWNER, owner)); entry !== 0; entry = this.#at(entry + BY_OWNER))
      if (this.#ownerAt(entry) === owner) places.push(this.#placeAt(entry));
    return places;
  }

  /** Returns false if there is no room for a new place. */
  set(place: string, owner: string | undefined): boolean {
    const [former, size] = [this.#find(place), wordsOf(place)];
    if (former !== 0) {
      if (this.#ownerAt(former) === owner) return true;
      this.#unlink(BY_PLACE, place, former);
      this.#unlink(BY_OWNER, this.#ownerAt(former), former);
      this.#words[former] = this.#free.get(size) ?? 0;
      this.#free.set(size, former);
    }
    if (owner === undefined) return true;
    const entry = this.#free.get(size) || this.#end;
    if (entry + size > this.#words.length) return false;
    if (entry === this.#end) this.#end += size;
    else this.#free.set(size, this.#at(entry));
    this.#words[entry + PLACE_LENGTH] = place.length;
    this.#bytes.write(owner + place, 4 * (entry + OWNER), 'latin1');
    this.#link(BY_PLACE, place, entry);
    this.#link(BY_OWNER, owner, entry);
    return true;
  }

  #find(place: string): number {
    let entry = this.#at(this.#head(BY_PLACE, place));
    while (entry !== 0 && this.#placeAt(entry) !== place) entry = this.#at(entry + BY_PLACE);
    return entry;
  }

  #link(chain: number, text: string, entry: number): void {
    const head = this.#head(chain, text);
    this.#words[entry + chain] = this.#at(head);
    this.#words[head] = entry;
  }

  #unlink(chain: number, text: string, entry: number): void {
    let link = this.#head(chain, text);
    while (this.#at(link) !== entry) link = this.#at(link) + chain;
    this.#words[link] = this.#at(entry + chain);
  }

  /** FNV-1a, with its high bits folded in. */
  #head(chain: number, text: string): number {
    let hash = this.#seed;
    for (let at = 0; at < text.length; at++) hash = Math.imul(hash ^ text.charCodeAt(at), 0x0100_0193);
    return 2 * (((hash ^ (hash >>> 15)) >>> 0) % this.#buckets) + chain;
  }

  #at(word: number): number {
    return this.#words[word] as number;
  }

  #ownerAt(entry: number): string {
    return this.#bytes.toString('latin1', 4 * (entry + OWNER), 4 * (entry + PLACE));
  }

  #placeAt(entry: number): string {
    return this.#bytes.toString('latin1', 4 * (entry + PLACE), 4 * (entry + PLACE) + this.#at(entry + PLACE_LENGTH));
  }
}
