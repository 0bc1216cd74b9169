/** Tells what the deletion of topics, or a change of their settings, would do to their records and dependents. */

import { componentsOf } from '../../../src/model/components/components.ts';
import { STORE_SOURCE } from '../../../src/model/components/plugins.ts';
import { failed, ok, type Result } from '../../../src/model/faults.ts';
import { isPrefix } from '../../../src/model/mqtt/mapping.ts';
import { sumOfImpacts } from '../../../src/model/operations/dependents.ts';
import { type Impact, NO_IMPACT, noting } from '../../../src/model/operations/impact.ts';
import { consumerText, messagesText } from '../../../src/model/operations/impact-text.ts';
import { isCompacted, type Topic, type TopicSettings } from '../../../src/model/topics/topic.ts';
import { applyDefaults } from '../../../src/model/topics/topic-defaults.ts';
import type { RequestOf } from '../../../src/requests/request.ts';
import type { Task } from '../../messaging/task.ts';
import { changeTopic } from '../catalog.ts';
import { allTopics, catalogStep, handle, handlerOf, type RequestContext, topicNamed } from '../request-context.ts';
import { finalityNotes, submitSettings } from '../retention-changes.ts';
import { keepMsOf } from '../undo/kind.ts';
import { cannotKeep } from '../undo/room.ts';
import { isUnused } from '../undo/topics.ts';
import { ofArchiveRetention } from './remote-expiry.ts';
import { impactOf, ofRetention, type TopicChange } from './retention-impact.ts';
import { Survey } from './survey.ts';

const EXPIRING_OFFSETS =
  'Groups that have been without members for longer than groups.offsetRetentionMs lose their offsets, and then repeat or drop messages, unless they have unread messages and are not Kafka groups. With auto, only Kafka groups lose them. They are not counted; see "callboard group list".';

type PreviewRequest = RequestOf<'previewDeleteTopics' | 'previewAlterTopic' | 'previewAlterSettings'>;
type Counted = Task<Result<{ readonly impact: Impact }>>;

export const previewCall = handlerOf(function* (context, request: PreviewRequest) {
  const counted = yield* preview(context, request);
  return counted.ok ? ok({ call: request.call, ...counted.value }) : counted;
});

function* preview(context: RequestContext, request: PreviewRequest): Counted {
  if (request.call === 'previewAlterSettings') return yield* ofSettings(context, request);
  if (request.call === 'previewAlterTopic')
    return yield* ofAlteration(context, { ...request, call: 'alterTopic', final: true });
  const names = [...new Set(request.names)];
  const topics: Topic[] = request.unchecked ? names.flatMap((name) => context.metadata.topic(name) ?? []) : [];
  for (const name of request.unchecked ? [] : names) {
    const removed = yield* catalogStep<'changed'>(context, { type: 'remove', name, validateOnly: true });
    if (!removed.ok) return removed;
    topics.push(removed.value.topic);
  }
  return yield* ofDeletion(context, topics);
}

export function* ofDeletion(context: RequestContext, topics: readonly Topic[]): Counted {
  const survey = new Survey(context);
  const isEmpty = topics.length === 1 && (yield* isUnused(context, topics[0] as Topic));
  const deleted = yield* survey.addTopics(topics, isEmpty ? [] : undefined);
  const components = componentsOf(context.metadata.documents);
  for (const { name, settings } of topics) {
    const owner = components.ownerOfState(name);
    if (owner !== undefined && survey.mayDescribe('group', owner.group))
      survey.note(`The state of ${consumerText(owner)} is lost.`);
    if (deleted > 0 && isCompacted(settings)) survey.note('The counts include messages that compaction has removed.');
  }
  const { effects, notes } = impactOf(survey, deleted);
  // These end with their topic, and drop no message unless a mapping has withheld some.
  const ending = effects.filter(({ kind }) => kind === 'mapping' || kind === 'repeat');
  return survey.unlessProtected({
    deleted,
    effects: effects.filter((effect) => effect.dropped > 0 || !ending.includes(effect)),
    notes: [...ending.map((effect) => `Ends ${effect.name === '' ? '' : 'the '}${consumerText(effect)}.`), ...notes],
  });
}

export function* ofAlteration(context: RequestContext, request: RequestOf<'alterTopic'>): Counted {
  const validated = yield* handle(context, changeTopic, { ...request, validateOnly: true });
  if (!validated.ok) return validated;
  const before = yield* topicNamed(context, request.name);
  if (!before.ok) return before;
  const survey = new Survey(context);
  const { topic: after } = validated.value;
  const changes = [[before.value, after.settings]] as const;
  const ofLimits = yield* ofRetention(context, survey, changes);
  if (!survey.mayDescribe('topic', request.name))
    return survey.unlessProtected(noting(`Counting messages needs the describe right on topic ${request.name}.`));
  const ofMapping = yield* ofUnmapping(new Survey(context), before.value, after, ofLimits);
  const ofArchive = yield* ofArchiveRetention(context, ...changes[0]);
  if (ofArchive.notes.length > 0 && keepMsOf(context) > 0 && !request.final)
    return {
      ok: false,
      fault: cannotKeep(
        `the archive would lose ${ofArchive.deleted > 0 ? messagesText(ofArchive.deleted) : 'messages'} at once`,
      ),
    };
  const impact = sumOfImpacts([ofLimits, ofArchive, ofMapping]);
  return survey.unlessProtected({
    ...impact,
    notes: [...impact.notes, ...finalityNotes(context, changes), ...storeNotes(before.value, after)],
  });
}

/** Removing or changing `mqttPrefix` discards the withheld retained messages. Leaves out those that `counted` has. */
function* ofUnmapping(survey: Survey, before: Topic, after: Topic, counted: Impact): Task<Impact> {
  const { mqttPrefix = '' } = before.settings;
  if (!isPrefix(mqttPrefix) || mqttPrefix === after.settings.mqttPrefix) return NO_IMPACT;
  const { dependents } = yield* survey.backlogs([before], yield* survey.measure([before]), true);
  const known = counted.effects.find(({ kind }) => kind === 'mapping')?.dropped ?? 0;
  for (const one of dependents) if (one.kind === 'mapping') survey.add({ ...one, unconsumed: one.unconsumed - known });
  return impactOf(survey, 0);
}

/** Growing a plugin's store is how an operator accepts that its source grows. */
function storeNotes(before: Topic, { partitions, configText }: Topic): string[] {
  const source = configText?.[STORE_SOURCE];
  if (source === undefined || partitions.length === before.partitions.length) return [];
  return [
    `This is a plugin's store for ${source}, which should then get ${partitions.length} partitions too. Keys that move to another partition lose their stored values.`,
  ];
}

export function* ofSettings(
  context: RequestContext,
  { changes }: Pick<RequestOf<'alterSettings'>, 'changes'>,
): Counted {
  const plan = context.settings?.plan(changes) ?? failed('UNAVAILABLE', 'this node has no settings');
  if (!plan.ok) return plan;
  const { defaults: settings } = plan.value;
  const notes = changes.some(({ key }) => key === 'groups.offsetRetentionMs') ? [EXPIRING_OFFSETS] : [];
  if (Object.keys(settings).length === 0) return ok({ impact: noting(...notes) });
  // A value that is set also replaces the one that a Kafka client has set for a single broker.
  const given = Object.fromEntries(Object.entries(settings).filter(([, value]) => value !== null));
  return yield* ofDefaults(context, { change: { scope: 'all', settings } }, given, notes);
}

export function* ofDefaults(
  context: RequestContext,
  { change }: Pick<RequestOf<'alterDefaults'>, 'change'>,
  overrides: Partial<TopicSettings> = {},
  notes: readonly string[] = [],
): Counted {
  const validated = yield* submitSettings<'defaults'>(context, { type: 'alterDefaults', change, validateOnly: true });
  if (!validated.ok) return validated;
  const topics = yield* allTopics(context);
  if (!topics.ok) return topics;
  const changed = { ...validated.value.changed, ...overrides };
  const altered = topics.value.map((topic): TopicChange => [topic, applyDefaults(topic, changed).settings]);
  const survey = new Survey(context);
  const impact = yield* ofRetention(context, survey, altered);
  return survey.unlessProtected({ ...impact, notes: [...impact.notes, ...finalityNotes(context, altered), ...notes] });
}
