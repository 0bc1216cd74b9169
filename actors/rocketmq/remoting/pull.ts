/** Pulls, which push, lite pull and orderly consumers all use. */

import { KIB, WAIT_MS_MAX } from '../../../src/model/limits.ts';
import type { Topic } from '../../../src/model/topics/topic.ts';
import { RocketmqError } from '../../../src/protocols/rocketmq/errors.ts';
import type { Outgoing } from '../../../src/protocols/rocketmq/frame.ts';
import { groupName, topicName } from '../../../src/protocols/rocketmq/names.ts';
import { totalLength } from '../../../src/records/payload.ts';
import type { TopicIdPartition } from '../../../src/requests/topic-id-partition.ts';
import type { Task } from '../../messaging/task.ts';
import { queueOf } from '../caller.ts';
import { groupConfig, requireConsumable } from '../configs.ts';
import type { Filter } from '../filters.ts';
import { askRegistry } from '../memberships.ts';
import { run } from '../outcomes.ts';
import { MESSAGES_DEFAULT } from '../popping.ts';
import { commit, offsetAt } from '../positions.ts';
import type { Page } from './log-reader.ts';
import type { Exchange } from './peer.ts';

const PULL_FLAG = { commit: 1, suspend: 2, subscription: 4, lite: 16 } as const;
const STATUS = { found: 0, noNewMessage: 19, noMatch: 20, offsetMoved: 21 } as const;
/** The last message may exceed it. */
const RESPONSE_BYTES_MAX = 256 * KIB;
/** A pull that matches nothing reports its progress after this many reads. */
const READS_MAX = 32;
/** Limits the time that a filter takes from one turn. */
const SCAN_MS_MAX = 5;

const response = (code: number, nextBeginOffset: number, { begin, end }: Pick<Page, 'begin' | 'end'>): Outgoing => ({
  code,
  fields: { nextBeginOffset, minOffset: begin, maxOffset: end, suggestWhichBrokerId: 0 },
});

/** Push consumers send their filters in heartbeats. The errors make them wait for the next one. */
function* filterOf({ fields, command, caller, peer }: Exchange, group: string, topic: Topic): Task<Filter> {
  const memberList = `consumer:${group}` as const;
  const { member, newest = [] } = peer.memberships.get(memberList) ?? {};
  const consumer = member?.consumer;
  const type = fields.text('expressionType', 'TAG');
  if (consumer?.messageModel === 'BROADCASTING' && !groupConfig(caller, group).consumeBroadcastEnable)
    throw new RocketmqError('forbidden', `consumeBroadcastEnable is off for group ${group}`);
  if (fields.int32('sysFlag', 0) & PULL_FLAG.subscription)
    return peer.filters.get(type, fields.text('subscription', ''));
  // The client's heartbeats may have gone to another node, or through an earlier connection.
  const subscriptions =
    consumer?.subscriptions ??
    (yield* askRegistry(caller.session, { type: 'list', roster: memberList }))
      .flatMap((other) => other.consumer?.subscriptions ?? [])
      .sort((a, b) => (b.since ?? 0) - (a.since ?? 0));
  const [known, winner] = [subscriptions, newest].map((list) => list.find((one) => one.topic === topic.name));
  if (known !== undefined && known.subVersion >= fields.long('subVersion', 0)) {
    const { expressionType, subString } = consumer?.messageModel === 'BROADCASTING' ? known : (winner ?? known);
    return peer.filters.get(expressionType, subString);
  }
  // Clients check tags again, so they need not wait. The Go client says TAG also if its filter is SQL92.
  if (type === 'TAG' && command.language !== 'GO') return peer.filters.get(type, '*');
  throw new RocketmqError(
    known === undefined ? 'unknownSubscription' : 'staleSubscription',
    `no heartbeat has announced this subscription to ${topic.name}`,
  );
}

/** A pull consumer, unlike a push consumer, always sends its subscription with the pull. */
function isPullConsumer({ peer }: Exchange, group: string, flags: number): boolean {
  if (flags & PULL_FLAG.lite) return true;
  const type = peer.memberships.get(`consumer:${group}`)?.member.consumer?.consumeType;
  return type === undefined ? (flags & PULL_FLAG.subscription) !== 0 : type === 'CONSUME_ACTIVELY';
}

export function* pull(exchange: Exchange): Task<Outgoing> {
  const { fields, caller, peer } = exchange;
  const group = groupName(fields.text('consumerGroup'));
  const topic = yield* caller.topic(topicName(fields.text('topic')), 'read');
  requireConsumable(caller, group, topic);
  const topicPartition = queueOf(topic, fields.int32('queueId'));
  const flags = fields.int32('sysFlag', 0);
  const consumed = { ...topicPartition, offset: flags & PULL_FLAG.commit ? fields.long('commitOffset') : -1 };
  if (consumed.offset >= 0 && peer.resets.admitsCommit(group, consumed)) run(commit(caller, group, [consumed]));
  if (isPullConsumer(exchange, group, flags)) peer.resets.listen(caller, group);
  peer.popper.pulled(group, topic);
  const waitMs = flags & PULL_FLAG.suspend ? Math.min(fields.long('suspendTimeoutMillis', 0), WAIT_MS_MAX) : 0;
  const result = yield* poll(exchange, group, topic, topicPartition, waitMs);
  peer.resets.served(group, { ...topicPartition, offset: Number(result.fields?.nextBeginOffset) });
  return result;
}

function* poll(
  exchange: Exchange,
  group: string,
  topic: Topic,
  topicPartition: TopicIdPartition,
  waitMs: number,
): Task<Outgoing> {
  const { fields, caller, peer } = exchange;
  const { connection } = caller.session;
  const check = (): void => requireConsumable(caller, group, topic);
  const deadline = connection.context.monotonic() + waitMs;
  const first = fields.long('queueOffset');
  for (let offset = first, reads = 1; ; reads++) {
    const mayRead = yield* caller.session.awaitReadAllowed(group, deadline, check);
    const page =
      offset < 0 ? null : yield* caller.session.throttled(peer.reader.read(topic, topicPartition.partition, offset));
    const resetTo = yield* peer.resets.redirection(caller, group, { ...topicPartition, offset: first });
    // Skipped messages count as consumed, so a subscription from before the wait must not apply.
    const filter = yield* filterOf(exchange, group, topic);
    if (page === null || resetTo !== undefined) {
      const range = {
        begin: yield* offsetAt(caller, topicPartition, 'begin'),
        end: yield* offsetAt(caller, topicPartition, 'end'),
      };
      check();
      return response(STATUS.offsetMoved, Math.max(range.begin, Math.min(resetTo ?? offset, range.end)), range);
    }
    if (mayRead && filter.matches.readsValue) yield* peer.reader.loadLayouts(page);
    check();
    if (!mayRead) return response(STATUS.noMatch, offset, page);
    const { messages, bytes, next, scanned } = select(exchange, topic, page, filter);
    caller.session.delivered(caller.principal.user, topic.id, group, messages.length, bytes);
    if (messages.length > 0) return { ...response(STATUS.found, next, page), remark: 'FOUND', body: messages.flat() };
    const atEnd = next >= page.end;
    const isLate = atEnd && connection.context.monotonic() >= deadline;
    if (isLate || !scanned || reads >= READS_MAX || !connection.open)
      return response(next > first ? STATUS.noMatch : STATUS.noNewMessage, next, page);
    offset = next;
    if (atEnd) yield* peer.reader.watch(topic, topicPartition.partition, offset, deadline);
    check();
  }
}

function select({ fields, peer }: Exchange, topic: Topic, page: Page, { matches }: Filter) {
  const { context, services } = peer.session.connection;
  const messagesMax = Math.max(0, fields.long('maxMsgNums', 0)) || MESSAGES_DEFAULT;
  const allowed = Math.min(RESPONSE_BYTES_MAX, peer.session.quotas?.fetchBytesMax ?? RESPONSE_BYTES_MAX);
  const bytesMax = Math.min(Math.max(0, fields.long('maxMsgBytes', 0)) || allowed, allowed);
  const deadline = context.monotonic() + SCAN_MS_MAX;
  const messages: Uint8Array[][] = [];
  let bytes = 0;
  let used = 0;
  for (const record of page.messages) {
    const layouts = matches.readsValue && peer.reader.layouts;
    if (layouts && (layouts.missingFor(record.value) !== null || (used > 0 && context.monotonic() > deadline))) break;
    used++;
    if (matches(record, layouts?.of)) {
      const encoded = peer.encode(topic, record);
      bytes += totalLength(encoded);
      if (messages.push(encoded) >= messagesMax || bytes >= bytesMax) break;
    } else if (used % 16 === 0 && context.monotonic() > deadline) break;
  }
  peer.reader.keep(page, used);
  services.meter?.sent(peer.session.connection.traffic, messages.length, bytes, topic.id);
  peer.session.quotas?.chargeRead(bytes);
  return { messages, bytes, next: page.messages[used]?.offset ?? page.next, scanned: used === page.messages.length };
}
