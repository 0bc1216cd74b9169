/** Reads what only a Callboard source can show. */

import type { AclRule } from '../../../src/model/access/access.ts';
import { fault } from '../../../src/model/faults.ts';
import { type BatchSummary, COPIED_LOGS, type StateCut, type TopicFacts } from '../../../src/model/mirror/state.ts';
import { checkTopicSettings, type Shortening } from '../../../src/model/topics/topic.ts';
import { mirrorSource } from '../../../src/protocols/kafka/calls/mirror-source.ts';
import { errors } from '../../../src/protocols/kafka/faults.ts';
import type { Task } from '../../messaging/task.ts';
import { MirrorError, sourceError } from '../host.ts';
import type { Sent } from './connection.ts';
import type { Source, SourcePartition } from './source.ts';

/** `unsupported`: the source is Kafka, or has a node of an earlier release. */
export type Withheld = 'unsupported' | 'denied';

function* ask(
  source: Source,
  fields: Partial<Sent<typeof mirrorSource>>,
  broker?: number,
): Task<Uint8Array | Withheld> {
  const connection = yield* source.connection(broker);
  if (!connection.supports(mirrorSource)) return 'unsupported';
  const request = { action: '', names: [], version: '', log: 0, offset: 0, ...fields };
  const { errorCode, errorMessage, body } = yield* connection.call(mirrorSource, request);
  if (errorCode === errors.NONE) return body;
  if (errorCode === errors.UNSUPPORTED_VERSION) return 'unsupported';
  if (errorCode === errors.CLUSTER_AUTHORIZATION_FAILED) return 'denied';
  const code = errorCode === errors.OFFSET_OUT_OF_RANGE ? 'OFFSET_OUT_OF_RANGE' : 'UNAVAILABLE';
  throw new MirrorError(fault(code, `${connection.name} cannot show its state: ${errorMessage}`));
}

/** @param isSound may throw. */
function parse<T>(body: Uint8Array, isSound: (value: T) => boolean): T {
  const malformed = `the source sent a malformed ${mirrorSource.name} response`;
  try {
    const value = JSON.parse(new TextDecoder().decode(body));
    if (isSound(value)) return value;
  } catch {
    throw sourceError(malformed);
  }
  throw sourceError(malformed);
}

const isCount = (value: number): boolean => Number.isSafeInteger(value) && value >= 0;
const isText = (value: string): boolean => typeof value === 'string';
const isJson = (text = ''): boolean => isText(text) && JSON.parse(text) !== null;

const isShortening = ({ undo, before, changed, inherited, hiddenBefore = [] }: Shortening): boolean =>
  [undo, ...changed, ...inherited].every(isText) && hiddenBefore.every(isCount) && checkTopicSettings(before).ok;

const isTopic = ({
  id,
  partitions,
  origin,
  grownAt,
  own = [],
  consumers = [],
  interceptors = [],
  settings,
  attachments,
  shortened = [],
  undoable = [],
}: TopicFacts): boolean =>
  shortened.every(isShortening) &&
  undoable.every(
    ({ id, action, subject, at, messages, bytes }) =>
      /^[\w-]{1,64}$/.test(id) && [id, action, subject].every(isText) && [at, messages, bytes].every(Number.isFinite),
  ) &&
  [id, ...partitions, ...(origin ? origin.firstIds : []), ...(origin?.adoptedTo?.flat() ?? [])].every(isCount) &&
  [grownAt ?? 0, ...(origin?.copiedTo ?? [])].every(isCount) &&
  [...(origin?.adopted?.repeats ?? []), ...(origin?.adopted?.queues ?? [])].every(isText) &&
  [...own, ...consumers, ...interceptors, settings.engine].every(isText) &&
  Object.values(attachments).every((json) => isJson(json));

const isCut = ({ logs, markers, version, counters = {}, definitions = [], undoable = [] }: StateCut): boolean =>
  logs.every(([log, begin, end]) => COPIED_LOGS.includes(log) && isCount(begin) && isCount(end - begin)) &&
  [...markers, ...undoable].every(isText) &&
  isText(version) &&
  Object.values(counters).every(isCount) &&
  definitions.every(([key, json]) => isText(key) && isJson(json));

/** Null if the source cannot show them. */
export function* topicFacts(source: Source, names: string[]): Task<TopicFacts[] | null> {
  const body = yield* ask(source, { action: 'topics', names });
  return typeof body === 'string' ? null : parse<TopicFacts[]>(body, (topics) => topics.every(isTopic));
}

export function* sourceCut(source: Source, version: string): Task<StateCut | Withheld> {
  const body = yield* ask(source, { action: 'cut', version });
  return typeof body === 'string' ? body : parse(body, isCut);
}

export function* sourceBatches(source: Source, log: number, offset: number): Task<Uint8Array> {
  const body = yield* ask(source, { action: 'read', log, offset });
  if (typeof body === 'string') throw sourceError('the source no longer shows its state');
  return body;
}

/** Asks on the connection that a fetch would use. Null if the source cannot show it. An earlier release refuses the action. */
export function* batchSummary(
  source: Source,
  topicPartition: SourcePartition,
  offset: number,
): Task<BatchSummary | null> {
  const body = yield* ask(
    source,
    { action: 'batch', names: [topicPartition.topic], log: topicPartition.partition, offset },
    topicPartition.leader,
  );
  const isSound = ({ topic, base, next, count }: BatchSummary): boolean =>
    [topic, base, next - base - 1, count].every(isCount);
  return typeof body === 'string' ? null : parse(body, isSound);
}

export function* deferDueMessages(source: Source, names: string[]): Task {
  yield* ask(source, { action: 'defer', names });
}

/** Includes the types of resources that Kafka does not know. Null if the source cannot show them. */
export function* allRules(source: Source): Task<AclRule[] | null> {
  const body = yield* ask(source, { action: 'rules' });
  const isRule = ({ effect, user, address, action, type, name }: AclRule): boolean =>
    [effect, user, address, action, type, name].every(isText);
  return typeof body === 'string' ? null : parse<AclRule[]>(body, (rules) => rules.every(isRule));
}
