/** Registers the gRPC clients of a connection as members of their groups, and puts administrators' questions to them. */
import { RocketmqError } from '../../../src/protocols/rocketmq/errors.ts';
import { jsonResponse } from '../../../src/protocols/rocketmq/fields.ts';
import { languageOf, VERSION } from '../../../src/protocols/rocketmq/frame.ts';
import { groupOf, resourceOf, toGrpc, topicOf } from '../../../src/protocols/rocketmq/grpc/messages.ts';
import {
  CLIENT_TYPE,
  CODE,
  type GrpcRequest,
  type GrpcResource,
  SQL_FILTER,
} from '../../../src/protocols/rocketmq/grpc/schema.ts';
import { wireName, wireSubscription } from '../../../src/protocols/rocketmq/names.ts';
import { fromRecord } from '../../../src/protocols/rocketmq/records.ts';
import type { Task } from '../../messaging/task.ts';
import type { Caller } from '../caller.ts';
import { ClientAnswers } from '../client-answers.ts';
import type { ClientAnswer, ClientQuestion, Member, MemberListName } from '../contract.ts';
import { allSettled, attempt } from '../outcomes.ts';
import { remember, type Session } from '../session.ts';
import type { TelemetryStream } from './telemetry.ts';

type Command = GrpcRequest<'Telemetry'>;

export interface Identity {
  /** Empty if the client sends none. It is then not listed. */
  readonly clientId: string;
  readonly language: string;
}

interface Client {
  readonly stream: TelemetryStream;
  /** The resource of its group, whose namespace it expects in the topics of messages. */
  readonly group: GrpcResource | undefined;
}

/** Clients send a heartbeat every 10 s, far more often than the registry needs it. */
const RENEW_MS = 30_000;
const CLIENTS_MAX = 256;

export class GrpcClients {
  readonly answers: ClientAnswers<Command>;
  readonly #session: Session;
  readonly #clients = new Map<string, Client>();

  constructor(session: Session) {
    this.#session = session;
    this.answers = new ClientAnswers(session);
  }

  /** A producer is a member of a group for each of its topics, as it is for transaction checks. */
  *register(stream: TelemetryStream, identity: Identity, settings: NonNullable<Command['settings']>): Task {
    const { subscription, publishing, clientType } = settings;
    const { caller } = stream;
    remember(this.#clients, identity.clientId, { stream, group: subscription?.group }, CLIENTS_MAX);
    if (subscription === undefined) {
      const topics = publishing?.topics?.map(topicOf).filter((topic) => caller.may('write', 'topic', topic)) ?? [];
      yield* allSettled(topics.map((topic) => this.#join(caller, `producer:${topic}`, identity)));
      return;
    }
    const subscriptions = (subscription.entries ?? []).map(({ topic, filter }) => ({
      topic: topicOf(topic),
      expressionType: filter?.type === SQL_FILTER ? 'SQL92' : 'TAG',
      subString: filter?.expression ?? '*',
      subVersion: 0,
    }));
    yield* this.#join(
      caller,
      `consumer:${groupOf(subscription.group)}`,
      identity,
      consumerOf(clientType, subscriptions),
    );
  }

  *heartbeat(caller: Caller, identity: Identity, { group, clientType }: GrpcRequest<'Heartbeat'>): Task {
    const { memberships } = this.#session;
    const joins: Task[] = [];
    for (const memberList of memberships.memberLists) {
      const known = memberships.get(memberList, identity.clientId);
      if (known !== undefined && caller.now - known.renewedAt >= RENEW_MS)
        joins.push(this.#join(caller, memberList, identity, known.member.consumer));
    }
    // After a lost connection, the heartbeats may resume long before the settings are sent again.
    const name = group?.name ? groupOf(group) : '';
    if (
      name &&
      memberships.get(`consumer:${name}`, identity.clientId) === undefined &&
      caller.may('read', 'group', name)
    )
      joins.push(this.#join(caller, `consumer:${name}`, identity, consumerOf(clientType, [])));
    yield* allSettled(joins);
  }

  *leave({ clientId }: Identity): Task {
    const { memberships } = this.#session;
    this.#clients.delete(clientId);
    for (const memberList of memberships.memberLists) yield* attempt(memberships.leave(memberList, clientId));
  }

  /** Takes the client's answer, if the command is one. */
  receive(command: Command): void {
    const nonce = command.verified?.nonce ?? command.stacks?.nonce;
    if (nonce !== undefined) this.answers.answered(Number(nonce), command);
  }

  /** Answers in the form of a remoting client. */
  *ask(question: ClientQuestion): Task<ClientAnswer> {
    const { context } = this.#session.connection;
    const { stream, group } = this.#clients.get(question.clientId) ?? {};
    const send = (command: (nonce: string) => Command): Task<Command> => {
      if (!stream?.isOpen()) throw new RocketmqError('offline', 'the consumer has no open telemetry stream');
      return this.answers.ask((number) => stream.write(command(String(number))));
    };
    if (question.kind === 'status') {
      const { consumer } = this.#session.memberships.get(`consumer:${question.group}`, question.clientId)?.member ?? {};
      const jstack = question.stacks ? (yield* send((nonce) => ({ printStacks: { nonce } }))).stacks?.text : undefined;
      const properties = { PROP_CONSUME_TYPE: consumer?.consumeType, consumerGroup: wireName(question.group) };
      return jsonResponse({ properties, subscriptionSet: consumer?.subscriptions.map(wireSubscription), jstack });
    }
    const { partition: queueId, offset: queueOffset, timestamp: storedAt } = question.record;
    const stored = fromRecord(question.record);
    const topic = resourceOf(wireName(question.topic.name), group?.namespace);
    const system = { messageId: `${queueId}-${queueOffset}`, queueId, queueOffset, storedAt, deliveryAttempt: 1 };
    const message = toGrpc(topic, stored, this.#session.tools.md5(stored.body), system);
    const startedAt = context.monotonic();
    const { status } = yield* send((nonce) => ({ verify: { nonce, message } }));
    return jsonResponse({
      consumeResult: status?.code === CODE.ok ? 'CR_SUCCESS' : 'CR_LATER',
      remark: status?.message,
      spentTimeMills: Math.round(context.monotonic() - startedAt),
    });
  }

  /**
   * Membership only informs administrators, so a failure does not affect the client. The joins of a request must start
   * together, or a later one could follow the client's termination.
   */
  *#join(
    caller: Caller,
    memberList: MemberListName,
    { clientId, language }: Identity,
    consumer?: Member['consumer'],
  ): Task {
    if (clientId === '') return;
    yield* attempt(
      this.#session.memberships.join(memberList, {
        clientId,
        clientAddr: this.#session.connection.socket.remote,
        language: languageOf(language === 'GOLANG' ? 'GO' : language),
        version: VERSION,
        user: caller.principal.user,
        grpc: true,
        ...(consumer && { consumer }),
      }),
    );
  }
}

const consumerOf = (
  clientType: number | undefined,
  subscriptions: NonNullable<Member['consumer']>['subscriptions'],
): Member['consumer'] => ({
  consumeType: clientType === CLIENT_TYPE.pushConsumer ? 'CONSUME_PASSIVELY' : 'CONSUME_ACTIVELY',
  messageModel: 'CLUSTERING',
  consumeFromWhere: 'CONSUME_FROM_FIRST_OFFSET',
  subscriptions,
});
