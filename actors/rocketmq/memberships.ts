/** The registrations of one connection, which it repeats when their coordinator has moved. */
import { invalid, RocketmqError } from '../../src/protocols/rocketmq/errors.ts';
import type { Task } from '../messaging/task.ts';
import { allSettled, run } from './outcomes.ts';
import type { Member, RegistryCommand, RegistryResults, Roster } from './registry.ts';
import type { Session } from './session.ts';

const MEMBERSHIPS_MAX = 1_000;
const REJOIN_MS = 250;

export interface Membership {
  readonly member: Member;
  /** Unix ms. */
  readonly joinedAt: number;
  readonly renewedAt: number;
  readonly bytes: number;
}

export function* askRegistry<C extends RegistryCommand>(
  session: Session,
  command: C,
): Task<RegistryResults[C['type']]> {
  const { result } = yield* session.call({
    call: 'queueCommand',
    extension: 'rocketmq',
    scope: command.roster,
    command,
  });
  return result as RegistryResults[C['type']];
}

export class Memberships {
  readonly #session: Session;
  readonly #joined = new Map<Roster, Membership>();
  #rejoinScheduled = false;

  constructor(session: Session) {
    this.#session = session;
  }

  get rosters(): Roster[] {
    return [...this.#joined.keys()];
  }

  get(roster: Roster): Membership | undefined {
    return this.#joined.get(roster);
  }

  *join(roster: Roster, member: Member): Task {
    const known = this.#joined.get(roster);
    const now = this.#session.connection.context.now();
    const bytes = 2 * JSON.stringify(member).length;
    if (known === undefined && this.#joined.size >= MEMBERSHIPS_MAX)
      throw invalid(`a connection may join at most ${MEMBERSHIPS_MAX} groups`);
    if (!this.#session.reserve(bytes)) throw new RocketmqError('busy', 'there is no memory for more subscriptions');
    this.#session.release(known?.bytes ?? 0);
    this.#joined.set(roster, { member, bytes, joinedAt: known?.joinedAt ?? now, renewedAt: now });
    yield* this.#register(roster, member);
  }

  *leave(roster: Roster): Task {
    const clientId = this.#forget(roster)?.clientId;
    if (clientId !== undefined) yield* askRegistry(this.#session, { type: 'leave', roster, clientId });
  }

  scheduleRejoin(): void {
    if (!this.#rejoinScheduled) run(this.#rejoin());
  }

  #forget(roster: Roster): Member | undefined {
    const known = this.#joined.get(roster);
    this.#joined.delete(roster);
    this.#session.release(known?.bytes ?? 0);
    return known?.member;
  }

  *#register(roster: Roster, member: Member): Task {
    try {
      yield* askRegistry(this.#session, { type: 'join', roster, member });
    } catch (error) {
      if (error instanceof RocketmqError && error.kind === 'unavailable') this.scheduleRejoin();
      else this.#forget(roster);
      throw error;
    }
  }

  *#rejoin(): Task {
    this.#rejoinScheduled = true;
    yield* this.#session.sleep(REJOIN_MS);
    this.#rejoinScheduled = false;
    yield* allSettled([...this.#joined].map(([roster, { member }]) => this.#register(roster, member)));
  }
}
