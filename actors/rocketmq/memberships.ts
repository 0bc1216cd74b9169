/** The registrations of one connection, which it repeats when their coordinator has moved. */
import type { Down, Message } from '../../runtime/actor.ts';
import type { Result } from '../../src/model/faults.ts';
import { CLIENT_ID_CHARS_MAX } from '../../src/model/limits.ts';
import { invalid, RocketmqError, unwrap } from '../../src/protocols/rocketmq/errors.ts';
import { type Task, wait } from '../messaging/task.ts';
import { listMembers } from '../requests/rocketmq-members.ts';
import {
  type Member,
  type MemberListName,
  type RegistryCommand,
  type RegistryNotice,
  type RegistryResults,
  SESSION_MS,
  type Subscription,
} from './contract.ts';
import { allSettled, run } from './outcomes.ts';
import { keepingTimes } from './registry.ts';
import type { SessionServices } from './session-services.ts';

const MEMBERSHIPS_MAX = 1_000;
const REJOIN_MS = 250;
const RENEW_MS = 30_000;

export interface Membership {
  readonly memberList: MemberListName;
  readonly member: Member;
  /** Unix ms. */
  readonly renewedAt: number;
  readonly bytes: number;
  /** See {@link RegistryResults.join}. */
  newest: readonly Subscription[];
}

export function checkClientId(clientId: string): string {
  if (clientId === '' || clientId.length > CLIENT_ID_CHARS_MAX)
    throw invalid(`the client id has ${clientId.length} characters; expected 1 to ${CLIENT_ID_CHARS_MAX}`);
  return clientId;
}

export function* askRegistry<C extends RegistryCommand>(
  session: SessionServices,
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

/** The members of all consumer or producer groups, by group. */
export function* allMembers(session: SessionServices, role: 'consumer' | 'producer'): Task<Map<string, Member[]>> {
  const { requestContext } = session.connection;
  return unwrap(yield* wait<Result<Map<string, Member[]>>>((then) => listMembers(requestContext, role, then)));
}

export class Memberships {
  readonly #session: SessionServices;
  /** Several gRPC clients may share a connection. The latest to renew its membership comes last. */
  readonly #joined = new Map<MemberListName, Membership[]>();
  #count = 0;
  #rejoinScheduled = false;

  constructor(session: SessionServices) {
    this.#session = session;
  }

  get memberLists(): MemberListName[] {
    return [...this.#joined.keys()];
  }

  get(memberList: MemberListName, clientId?: string): Membership | undefined {
    const all = this.#joined.get(memberList);
    return clientId === undefined ? all?.at(-1) : all?.find(({ member }) => member.clientId === clientId);
  }

  *join(memberList: MemberListName, given: Member): Task {
    const { context } = this.#session.connection;
    const now = context.now();
    if (this.#count >= MEMBERSHIPS_MAX) this.#forgetExpired();
    const known = this.get(memberList, given.clientId);
    const member = keepingTimes({ ...given, connection: context.self, renewedAt: now }, known?.member, now);
    const bytes = 2 * JSON.stringify(member).length;
    if (known === undefined && this.#count >= MEMBERSHIPS_MAX)
      throw invalid(`a connection may join at most ${MEMBERSHIPS_MAX} groups`);
    if (!this.#session.reserve(bytes)) throw new RocketmqError('busy', 'there is no memory for more subscriptions');
    if (known !== undefined) this.#forget(known);
    const membership = { memberList, member, bytes, renewedAt: now, newest: known?.newest ?? [] };
    this.#joined.set(memberList, [...(this.#joined.get(memberList) ?? []), membership]);
    this.#count++;
    yield* this.#register(membership);
  }

  /** The member id of {@link joinAsConnection}. */
  get connectionId(): string {
    const { context } = this.#session.connection;
    return `${context.node} ${context.self.name}`;
  }

  /** For requests that name no client. Asks the registry only if the filter has changed or the membership is due for renewal. */
  *joinAsConnection(memberList: MemberListName, user: string, subscription?: Subscription): Task {
    const { context, socket } = this.#session.connection;
    const known = this.get(memberList);
    const isSame = known?.member.consumer?.subscriptions[0]?.subString === subscription?.subString;
    if (known !== undefined && isSame && context.now() - known.renewedAt <= RENEW_MS) return;
    const member = { clientId: this.connectionId, clientAddr: socket.remote, user };
    yield* this.join(memberList, subscription ? { ...member, consumer: { subscriptions: [subscription] } } : member);
  }

  /** Without a client id, all of the connection's clients leave. */
  *leave(memberList: MemberListName, clientId?: string): Task {
    const leaving = (this.#joined.get(memberList) ?? []).filter(
      ({ member }) => (clientId ?? member.clientId) === member.clientId,
    );
    for (const membership of leaving) this.#forget(membership);
    for (const { member } of leaving)
      yield* askRegistry(this.#session, { type: 'leave', roster: memberList, clientId: member.clientId });
  }

  leaveAll(matches: (memberList: MemberListName) => boolean = () => true): void {
    for (const memberList of this.memberLists.filter(matches)) run(this.leave(memberList));
  }

  /** Observes the connection's messages without consuming them. */
  observe(given: Message): void {
    const message = given as RegistryNotice | Down;
    if (message.type === 'rosterChanged')
      for (const membership of this.#joined.get(message.roster) ?? []) membership.newest = message.newest ?? [];
    else if (message.type === 'down' && message.address.name.startsWith('queue-coordinator/')) this.scheduleRejoin();
  }

  scheduleRejoin(): void {
    if (!this.#rejoinScheduled && this.#count > 0) run(this.#rejoin());
  }

  #forget(membership: Membership): void {
    const all = this.#joined.get(membership.memberList) ?? [];
    const others = all.filter((other) => other !== membership);
    if (others.length === all.length) return;
    if (others.length === 0) this.#joined.delete(membership.memberList);
    else this.#joined.set(membership.memberList, others);
    this.#count--;
    this.#session.release(membership.bytes);
  }

  #forgetExpired(): void {
    const now = this.#session.connection.context.time.expiryTime(SESSION_MS);
    for (const membership of [...this.#joined.values()].flat())
      if (now - membership.renewedAt > SESSION_MS) this.#forget(membership);
  }

  *#register(membership: Membership): Task {
    const { memberList, member } = membership;
    try {
      membership.newest = (yield* askRegistry(this.#session, { type: 'join', roster: memberList, member })) ?? [];
    } catch (error) {
      if (error instanceof RocketmqError && error.kind === 'unavailable') this.scheduleRejoin();
      else this.#forget(membership);
      throw error;
    }
  }

  *#rejoin(): Task {
    this.#rejoinScheduled = true;
    yield* this.#session.sleep(REJOIN_MS);
    this.#rejoinScheduled = false;
    this.#forgetExpired();
    yield* allSettled([...this.#joined.values()].flat().map((membership) => this.#register(membership)));
  }
}
