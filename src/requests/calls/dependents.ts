/** The calls that tell what depends on a topic, queue or group, and what impact a change of topics would have. */
import { type Dependent, type Dependents, SUBJECT_KINDS } from '../../model/operations/dependents.ts';
import { call } from '../call.ts';
import { need, onCluster } from '../needs.ts';
import { topicId, topicName } from '../shapes/common.ts';
import { consumer, ENTRIES_MAX, impact, notes } from '../shapes/impact.ts';
import { flag, list, natural, oneOf, optional, struct, text } from '../shapes/shape.ts';
import { settingChanges } from './settings.ts';
import { toAlterTopic, topicChange } from './topics.ts';

export const PREVIEWED_TOPICS_MAX = 1_000;

/** The dry runs of the client of 0.6.0. That of a deletion also serves to count many topics at once. */
const PREVIEW = { effect: 'read', large: true, reply: { impact } } as const;

/** The handlers count the consumers that the user may not describe, and do not name them. */
export const dependentsCalls = {
  /** `unchecked` also counts topics that cannot be deleted on their own, such as an app's topic for MQTT. */
  previewDeleteTopics: call({
    kind: 20,
    ...PREVIEW,
    needs: (r) => r.names.map((name) => need('delete', 'topic', name)),
    request: { names: list(topicName, PREVIEWED_TOPICS_MAX), unchecked: optional(flag) },
  }),
  previewAlterTopic: call({ kind: 21, ...PREVIEW, needs: toAlterTopic, request: topicChange }),
  previewAlterSettings: call({
    kind: 22,
    ...PREVIEW,
    needs: onCluster('alterConfigs'),
    request: { changes: settingChanges },
  }),
  dependents: call({
    kind: 19,
    effect: 'read',
    needs: (r) => [need('describe', r.of === 'topic' ? 'topic' : 'group', r.name)],
    large: true,
    request: {
      of: oneOf(...SUBJECT_KINDS),
      name: text(1, 1_000),
      /** For a topic that does not exist, asks what would consume a new topic of this name. */
      mayBeAbsent: optional(flag),
      /** With `mayBeAbsent`: the id that the topic had, to add the groups and queues whose positions were deleted with it. */
      formerId: optional(topicId),
    },
    reply: struct<Dependents>({
      dependents: list(struct<Dependent>({ ...consumer, unconsumed: natural() }), ENTRIES_MAX),
      notes,
    }),
  }),
};
