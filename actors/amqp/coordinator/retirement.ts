/**
 * Removes the roles of deleted virtual hosts from a coordinator.
 *
 * A role that has logged nothing but its topology is simply dropped once that is empty. If the virtual host has
 * secondaries, all its coordinators must start again at version 0, in case the name is used again. The primary waits
 * until the secondaries have all its steps, has each of them log version 0, and then logs its own end. If it fails in
 * between, its successor repeats that.
 */
import { findVhost } from '../../../src/model/amqp/vhosts.ts';
import { failed, ok, type Result } from '../../../src/model/faults.ts';
import { FirstDeadline } from '../../messaging/first-deadline.ts';
import type { Environment } from './environment.ts';
import { Primary } from './primary.ts';
import type { Role } from './role.ts';
import type { Secondary } from './secondary.ts';
import { NO_PRESSURE, type RetireCommand, type SyncCommand, type Synced } from './sync.ts';

/** Part of the storage format: the primary has no state of this virtual host any more. */
export interface Retired {
  readonly type: 'retired';
  readonly vhost: string;
}

export interface RoleOwner {
  readonly roles: ReadonlyMap<string, Role>;
  /** The virtual hosts that have a session. */
  attached(): Iterable<string>;
  drop(vhost: string): void;
}

const CHECK_MS = 500;
/** While a role stays without a topic, the pause between two checks doubles up to this. */
const CHECK_MS_MAX = 30_000;

export class Retirement {
  readonly #environment: Environment;
  readonly #owner: RoleOwner;
  readonly #timer: FirstDeadline;
  #pauseMs = CHECK_MS;

  constructor(environment: Environment, owner: RoleOwner) {
    this.#environment = environment;
    this.#owner = owner;
    this.#timer = new FirstDeadline(environment.host.context, () => this.#check());
  }

  /** Call when a role may have no routed topic. */
  schedule(): void {
    this.#pauseMs = CHECK_MS;
    this.#timer.within(CHECK_MS);
  }

  /** At a secondary. */
  retire({ vhost, version }: RetireCommand, respond: (result: Result<unknown>) => void): void {
    const role = this.#owner.roles.get(vhost) as Secondary | undefined;
    if (role !== undefined) {
      if (role.version > version || !this.#isObsolete(role, this.#inUse()))
        return void respond(failed('UNAVAILABLE', `vhost '${vhost}' is still in use`));
      role.propose({ type: 'copied', version: 0 });
      this.#owner.drop(vhost);
    }
    this.#environment.host.whenCommitted(() => respond(ok({})));
  }

  /** The answer of a secondary that has retired already, which must not bring its role back. Otherwise undefined. */
  answerIfRetired({ vhost, steps, after }: SyncCommand): Synced | undefined {
    if (this.#owner.roles.has(vhost) || steps.length > 0 || this.#exists(vhost)) return undefined;
    return { version: after, stalled: false, publishing: false, follows: [], pressure: NO_PRESSURE };
  }

  #exists(vhost: string): boolean {
    const { options, metadata } = this.#environment;
    return findVhost(options, metadata.documents, vhost) !== undefined;
  }

  #inUse(): Set<string> {
    const { host, sources } = this.#environment;
    const scopes = host.queues().map(({ ref }) => (ref as { scope: string }).scope);
    return new Set([...sources.vhosts, ...this.#owner.attached(), ...scopes]);
  }

  #isObsolete({ vhost }: Role, inUse: ReadonlySet<string>): boolean {
    return !inUse.has(vhost.name) && vhost.isEmpty && !this.#exists(vhost.name);
  }

  #check(): void {
    const routed = this.#environment.sources.vhosts;
    const unrouted = [...this.#owner.roles.values()].filter(({ vhost }) => !routed.has(vhost.name));
    if (unrouted.length === 0) return;
    const inUse = this.#inUse();
    const obsolete = unrouted.filter((role) => this.#isObsolete(role, inUse));
    const isSpread = (role: Role): role is Primary => role instanceof Primary && role.secondaries.length > 0;
    for (const role of obsolete)
      if (role instanceof Primary ? !isSpread(role) : (role as Secondary).version === 0)
        this.#owner.drop(role.vhost.name);
    for (const primary of obsolete.filter(isSpread)) primary.dismissSecondaries(() => this.#end(primary));
    this.#pauseMs = Math.min(CHECK_MS_MAX, 2 * this.#pauseMs);
    this.#timer.within(this.#pauseMs);
  }

  #end({ vhost }: Primary): void {
    const { host, sources } = this.#environment;
    const isCurrent = this.#owner.roles.get(vhost.name)?.vhost === vhost;
    if (isCurrent && !this.#exists(vhost.name) && sources.followed(vhost.name).length === 0)
      host.propose({ type: 'retired', vhost: vhost.name } satisfies Retired);
  }
}
