/** The command `verify`: compares all that a mirror copies with its source. */
import type { Mirror } from '../../../src/model/mirror/documents.ts';
import type { MirrorVerification } from '../../../src/model/mirror/reports.ts';
import type { MirrorOptions } from '../../../src/model/mirror/spec.ts';
import { ATTACHMENTS, type Attachment, attachmentOf } from '../../../src/model/mirror/state.ts';
import type { Topic } from '../../../src/model/topics/topic.ts';
import type { Task } from '../../messaging/task.ts';
import { attempt, MirrorError, type MirrorHost, sourceError } from '../host.ts';
import { Source } from '../kafka/source.ts';
import { SchemaCopy } from '../schemas/copy.ts';
import { aclDifferences } from './acls.ts';
import { copiedState, selectTopics } from './promotion.ts';
import type { Run } from './runs.ts';
import { LISTED_MAX } from './status.ts';
import type { MirrorSync } from './sync.ts';
import { planTopics } from './topics.ts';
import { type Inspection, retrying, verifyTopic } from './verification.ts';

interface Found {
  readonly differences?: readonly string[];
  /** What the source has, and the copy has yet to get. */
  readonly behind?: readonly string[];
}

/** Outlasts a failover, and a change at the source that the next round copies. */
const ATTEMPTS_MAX = 4;
const RETRY_MS = 1_000;

/** Brings the copy up to date first, as far as the mirror's state permits. */
function* compareAll({ host, source }: Inspection, sync: MirrorSync, topics: readonly Topic[], isWhole: boolean) {
  const parts = {
    'the topic settings': () => compareSettings(host, source, sync.mirror, topics, isWhole),
    'the group offsets': () => sync.offsets.compare(source, topics),
    'the state': () => compareState(source, sync, topics),
    *'the ACL rules'(): Task<Found> {
      return sync.mirror.acls ? { differences: yield* aclDifferences(host, source, sync.mirror) } : {};
    },
    *'the schemas'(): Task<Found> {
      const schemas = SchemaCopy.of(host, sync.mirror);
      return schemas === null ? {} : { differences: yield* schemas.differences() };
    },
  };
  for (let attempts = 1; ; attempts++) {
    yield* sync.round();
    yield* sync.copyState();
    yield* sync.copySchemas(true);
    const found: Found[] = [];
    const notCompared: string[] = [];
    for (const [subject, compare] of Object.entries(parts)) {
      const outcome = yield* attempt<Found>(compare());
      if (outcome instanceof MirrorError) notCompared.push(`${subject}: ${outcome.message}`);
      else found.push(outcome);
    }
    const differences = found.flatMap((one) => one.differences ?? []);
    const mayPass = notCompared.length > 0 || (differences.length > 0 && attempts === 1);
    if (!mayPass || attempts === ATTEMPTS_MAX)
      return { differences, behind: found.flatMap(({ behind = [] }) => behind), notCompared };
    if (notCompared.length > 0) yield* host.sleep(RETRY_MS);
  }
}

/** @param isWhole all topics are compared, so one that only the source has counts too. */
function* compareSettings(
  host: MirrorHost,
  source: Source,
  mirror: Mirror,
  topics: readonly Topic[],
  isWhole: boolean,
) {
  const { metadata } = host;
  const described = yield* source.topics(null);
  const { follows, facts, problems } = yield* planTopics(host, source, mirror, described);
  const isCompared = (name = ''): boolean => topics.some((topic) => topic.name === name);
  const unread = problems.find(({ cause, topic }) => cause === 'source' && isCompared(topic));
  if (unread !== undefined) throw sourceError(`topic ${unread.topic}: ${unread.message}`);
  const settings = follows.flatMap(({ name, settings: theirs }) => {
    const own: Record<string, unknown> = { ...metadata.topic(name)?.settings };
    return Object.entries(isCompared(name) ? theirs : {}).flatMap(([key, value]) =>
      own[key] === value ? [] : `the settings of topic ${name}: ${key} is ${own[key]} here, and ${value} at the source`,
    );
  });
  const attachments = facts.flatMap(({ name, attachments: theirs }) => {
    const isFollowed = (kind: Attachment) =>
      theirs[kind] !== undefined || metadata.topic(name)?.origin?.followed.includes(kind);
    return ATTACHMENTS.filter(
      (kind) => isCompared(name) && isFollowed(kind) && attachmentOf(metadata.documents, kind, name) !== theirs[kind],
    ).map((kind) => `the settings of topic ${name}: its ${kind} is another at the source`);
  });
  const uncopied = [
    ...follows.flatMap(({ name }) => (metadata.topic(name) ? [] : `topic ${name} has no copy`)),
    ...problems.flatMap(({ cause, topic, message }) =>
      cause === 'conflict' && topic ? `topic ${topic} has no copy: ${message}` : [],
    ),
  ];
  return { differences: [...settings, ...attachments, ...(isWhole ? uncopied : [])] };
}

function* compareState(source: Source, { state }: MirrorSync, topics: readonly Topic[]): Task<Found> {
  if (state.withheld !== null && state.saved === undefined) return {};
  const { logs, isBehind } = yield* state.reading(state.differences(source));
  const held = state.held.filter(({ topic }) => topics.some(({ id }) => id === topic.id));
  return {
    differences: logs.map((log) => `state log ${log} has other records than at the source`),
    behind: [
      ...(isBehind ? ['the state has changed at the source since it was copied'] : []),
      ...held.map(({ topic }) => `the state of topic ${topic.name} waits for its records`),
    ],
  };
}

export function* verifyMirror(
  host: MirrorHost,
  { proceed }: Run,
  sync: MirrorSync,
  options: MirrorOptions['verify'],
): Task<MirrorVerification> {
  const selected = selectTopics(host, sync, options.topics);
  const source = Source.of(host, sync.mirror);
  const inspection = { host, source, proceed };
  try {
    const topics = yield* host.map(selected, (topic) => verifyTopic(inspection, topic), 2);
    const copying = selected.filter(({ mirror }) => mirror?.state === 'copying');
    const isFollowing =
      copying.length > 0 || (!options.topics && sync.mirror.state !== 'promoted' && !sync.mirror.rehearsal);
    const found = isFollowing ? yield* compareAll(inspection, sync, copying, !options.topics) : undefined;
    const { differences = [], behind = [], notCompared = [] } = found ?? {};
    const ids = options.topics ? copying.map(({ id }) => id) : null;
    const plan = copying.length > 0 ? yield* retrying(host, () => sync.preview(ids)) : null;
    const { hold } = sync;
    const stateDifferences = [...(hold ? [hold.message] : []), ...differences].slice(0, LISTED_MAX);
    const equal =
      stateDifferences.length + notCompared.length === 0 && topics.every((one) => one.differences.length === 0);
    const rest = { stateDifferences, behind: behind.slice(0, LISTED_MAX), notCompared };
    return { equal, topics, ...rest, ...copiedState(sync, plan, copying) };
  } finally {
    source.close();
  }
}
