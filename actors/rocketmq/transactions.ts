/** Transactional messages, for remoting and gRPC. */

import { onTopic } from '../../src/core/access/indirect.ts';
import { RocketmqError } from '../../src/protocols/rocketmq/errors.ts';
import { INT32_MAX, parseInteger } from '../../src/protocols/rocketmq/fields.ts';
import { fromRecord, type RocketMessage } from '../../src/protocols/rocketmq/records.ts';
import { BatchBuilder } from '../../src/records/batch-builder.ts';
import type { HalfMessageId } from '../../src/requests/calls/scheduling.ts';
import type { Task } from '../messaging/task.ts';
import { freshUuid } from '../uuid.ts';
import { type Caller, rightsOf } from './caller.ts';
import { attempt, run } from './outcomes.ts';
import { acrossLeaders } from './retries.ts';
import type { AddressedMessage } from './sending.ts';

const POLL_MS = 1_000;
const GROUPS_MAX = 1_000;

export interface HalfMessage {
  readonly half: HalfMessageId;
  readonly transactionId: string;
}

export interface Check extends HalfMessage {
  readonly topicName: string;
  readonly message: RocketMessage;
}

export const transactionIdOf = ({ topic, partition, id }: Record<keyof HalfMessageId, number>): string =>
  `${topic}-${partition}-${id}`;

export function* prepare(
  caller: Caller,
  group: string,
  { properties }: RocketMessage,
  { topic, partition, key, value, headers }: AddressedMessage,
): Task<HalfMessage> {
  const name = 'CHECK_IMMUNITY_TIME_IN_SECONDS';
  const immunitySeconds = parseInteger(name, properties.get(name) ?? '-1', -1, INT32_MAX);
  const builder = new BatchBuilder(0);
  builder.add(caller.now, key, value, headers);
  const batch = builder.finish(caller.session.connection.services.crc32c);
  const rights = [
    onTopic('write', caller.session.security.topic(topic)?.name),
    ...rightsOf('write', 'transaction', group),
  ];
  const token = freshUuid(caller.session.connection.context.random);
  const { id } = yield* acrossLeaders(caller.session, () =>
    caller.call({
      call: 'prepareMessage',
      topic,
      partition,
      group,
      batch,
      token,
      delegation: caller.delegation(rights),
      ...(immunitySeconds > 0 && { checkAfterMs: 1_000 * immunitySeconds }),
    }),
  );
  caller.session.received(topic, 1, batch.length);
  caller.session.connection.services.activity?.produced(caller.principal.user, 'rocketmq', topic, 1, batch.length);
  const half = { topic, partition, id };
  return { half, transactionId: transactionIdOf(half) };
}

export function* decide(caller: Caller, group: string, transactionId: string, commit: boolean): Task {
  if (!/^\d{1,9}-\d{1,9}-\d{1,15}$/.test(transactionId))
    throw new RocketmqError('illegalTransaction', 'the transaction id must be one that a send returned');
  const [topic, partition, id] = transactionId.split('-').map(Number);
  const { committed } = yield* acrossLeaders(caller.session, () =>
    caller.call({
      call: 'resolveMessage',
      ...({ topic, partition, id } as HalfMessageId),
      group,
      commit,
    }),
  );
  if (committed !== commit)
    throw new RocketmqError('illegalTransaction', `the message was already ${committed ? 'committed' : 'rolled back'}`);
}

interface Checker {
  readonly caller: Caller;
  ask(check: Check): void;
}

/** Claims the due checks of a connection's producer groups, and passes them to the client. */
export class CheckBacks {
  readonly #groups = new Map<string, Checker>();
  #polling = false;

  /** Returns false if the caller will get no checks. */
  start(caller: Caller, group: string, ask: Checker['ask']): boolean {
    if (this.#groups.size >= GROUPS_MAX || !caller.may('write', 'transaction', group)) return false;
    this.#groups.set(group, { caller, ask });
    if (!this.#polling) run(this.#poll(caller));
    return true;
  }

  stop(group: string): void {
    this.#groups.delete(group);
  }

  *#poll({ session }: Caller): Task {
    this.#polling = true;
    while (this.#groups.size > 0) {
      // With a fixed period, one producer would claim every check of a message.
      yield* session.sleep(POLL_MS / 2 + session.connection.context.random.below(POLL_MS));
      for (const group of this.#groups.keys()) yield* attempt(session.throttled(this.#claim(group)));
    }
    this.#polling = false;
  }

  /** The group's producer may leave, be replaced or lose its rights during each wait. */
  *#claim(group: string): Task {
    const caller = this.#groups.get(group)?.caller;
    if (!caller?.session.connection.open) return;
    for (const half of (yield* caller.call({ call: 'claimChecks', group, principal: caller.principal })).checks) {
      const topic = yield* caller.lookUp(half.topic);
      const checker = this.#groups.get(group);
      if (!checker?.caller.may('write', 'transaction', group)) return;
      if (!topic.ok || !checker.caller.may('write', 'topic', topic.value.name)) continue;
      const message = fromRecord({ ...half, timestamp: caller.now });
      message.properties.set('TRANSACTION_CHECK_TIMES', String(half.attempt));
      checker.ask({ half, transactionId: transactionIdOf(half), topicName: topic.value.name, message });
    }
  }
}
