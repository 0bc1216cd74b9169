/**
 * Decides, without the broker's code, whether a record may be where it was seen. Places are topics, MQTT names,
 * exchanges and AMQP queues, written as `topic t`. Users lay routes between places, and a record may follow one only
 * at a time when that user had the rights on both ends. Time counts the changes of rights.
 */

export type Place = `${'topic' | 'mqtt' | 'exchange' | 'queue'} ${string}`;
export type Right = `${'read' | 'write'} ${Place}`;

export const ADMIN = 'admin';

export interface Rights {
  /** Entries are `user right`. */
  readonly allowed: ReadonlySet<string>;
  readonly denied: ReadonlySet<string>;
  readonly banned: ReadonlySet<string>;
  /** The rights that a topic mode takes from every user. */
  readonly blocked: ReadonlySet<Right>;
}

export interface Route {
  /** `store` and `publish` are the two directions of a mapping. A `binding` refers to a record, and a `copy` writes it again. */
  readonly kind: 'store' | 'publish' | 'binding' | 'copy';
  /** Names the feature in reports. */
  readonly feature: string;
  readonly from: Place;
  readonly to: Place;
  readonly user: string;
  /** The target belongs to the user's group, so it needs no allow rule. */
  readonly isOwnTarget?: boolean;
}

export interface Written {
  readonly feature: string;
  readonly writer: string;
  readonly place: Place;
  /** A delayed message passes through a mapping when it is accepted, and can be listed in its topic from then on. */
  readonly acceptedAt?: number;
  /** Null while a will or delayed message is not due. */
  since: number | null;
}

export interface Sighting {
  readonly marker: string;
  readonly place: Place;
  /** Absent if the test itself has looked into a topic. */
  readonly reader?: string;
  /** When the reader asked. */
  readonly since: number;
}

interface Position {
  readonly place: Place;
  /** The mapped topic that stores the record. */
  readonly holder: Place | null;
  readonly writer: string;
  readonly features: readonly string[];
}

export class Oracle {
  readonly routes: (Route & { readonly since: number })[] = [];
  readonly written = new Map<string, Written>();
  readonly #history: Rights[];

  constructor(allowed: Iterable<string>) {
    this.#history = [{ allowed: new Set(allowed), denied: new Set(), banned: new Set(), blocked: new Set() }];
  }

  get now(): number {
    return this.#history.length - 1;
  }

  get rights(): Rights {
    return this.#history.at(-1) as Rights;
  }

  change(set: keyof Rights, entry: string, isMember: boolean): void {
    const entries = new Set<string>(this.rights[set]);
    if (isMember) entries.add(entry);
    else entries.delete(entry);
    this.#history.push({ ...this.rights, [set]: entries });
  }

  addRoute(route: Route): void {
    this.routes.push({ ...route, since: this.now });
  }

  /** Whether the user has had the right at any time from `since` on. */
  may(user: string, right: Right, since = this.now, needsRule = true): boolean {
    const entry = `${user} ${right}`;
    return this.#history
      .slice(since)
      .some(
        ({ allowed, denied, banned, blocked }) =>
          !blocked.has(right) &&
          (user === ADMIN || (!banned.has(user) && !denied.has(entry) && (!needsRule || allowed.has(entry)))),
      );
  }

  /** Returns the features that can have brought the record there, or null if no rights allow it. */
  explain({ marker, place, reader, since: askedAt }: Sighting): readonly string[] | null {
    const { feature, writer, place: origin, since, acceptedAt } = this.written.get(marker) as Written;
    if (since === null || !this.may(writer, `write ${origin}`, since)) return null;
    const mayRead = (source: Place | null): boolean =>
      reader === undefined || source === null || this.may(reader, `read ${source}`, Math.max(since, askedAt));
    const reached = new Map<string, Position>([['', { place: origin, holder: null, writer, features: [feature] }]]);
    for (const position of reached.values()) {
      if (position.place === place && mayRead(place) && mayRead(position.holder)) return position.features;
      for (const route of this.routes) {
        if (route.from !== position.place) continue;
        const mappedAt = route.kind === 'store' && position.features.length === 1 ? acceptedAt : undefined;
        const next = this.#follow(position, route, Math.max(since, route.since), mappedAt);
        const key = `${next?.place} ${next?.holder} ${next?.writer}`;
        if (next !== null && !reached.has(key))
          reached.set(key, { ...next, features: [...position.features, route.feature] });
      }
    }
    return null;
  }

  #follow(
    { holder, writer }: Position,
    { kind, from, to, user, isOwnTarget }: Route,
    since: number,
    mappedAt = since,
  ): Omit<Position, 'features'> | null {
    const reads = (place: Place | null): boolean => place === null || this.may(user, `read ${place}`, since);
    const writes = this.may(user, `write ${to}`, since, !isOwnTarget);
    switch (kind) {
      case 'store':
        return holder === null && this.may(user, `read ${from}`, mappedAt) && this.may(writer, `write ${to}`, since)
          ? { place: to, holder, writer }
          : null;
      case 'publish':
        return writes ? { place: to, holder: from, writer } : null;
      case 'binding':
        return reads(from) && writes ? { place: to, holder, writer } : null;
      case 'copy':
        return reads(from) && reads(holder) && writes ? { place: to, holder: null, writer: user } : null;
    }
  }
}
