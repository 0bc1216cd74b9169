/** Tells what the deletion of topics, or a change of their settings, would do to their records and dependents. */

import { componentsOf } from '../../../src/model/components/components.ts';
import { STORE_SOURCE } from '../../../src/model/components/plugins.ts';
import { failed, ok, type Result } from '../../../src/model/faults.ts';
import type { SettingChange } from '../../../src/model/metadata/live-settings.ts';
import { isPrefix } from '../../../src/model/mqtt/mapping.ts';
import { sumOfImpacts } from '../../../src/model/operations/dependents.ts';
import { type Impact, NO_IMPACT } from '../../../src/model/operations/impact.ts';
import { consumerText } from '../../../src/model/operations/impact-text.ts';
import { isCompacted, type Topic } from '../../../src/model/topics/topic.ts';
import { applyDefaults } from '../../../src/model/topics/topic-defaults.ts';
import type { PreviewReply, PreviewRequest } from '../../../src/requests/calls/dependents.ts';
import type { Reply, RequestOf } from '../../../src/requests/request.ts';
import { runTask, type Task, wait } from '../../messaging/task.ts';
import { changeTopic } from '../catalog.ts';
import { catalogStep, type Done, NO_HOLDS, type RequestContext, refuse } from '../request-context.ts';
import { finalityNotes, submitSettings } from '../retention-changes.ts';
import { allTopics } from './dependents.ts';
import { impactOf, ofRetention, type TopicChange } from './retention-impact.ts';
import { Survey } from './survey.ts';

const EXPIRING_OFFSETS =
  'Groups that have been without members for longer than groups.offsetRetentionMs lose their offsets, and then repeat or drop messages, unless they have unread messages and are not Kafka groups. With auto, only Kafka groups lose them. They are not counted; see "callboard group list".';

export function previewCall(context: RequestContext, request: PreviewRequest, done: Done): void {
  runTask(preview(context, request), (impact) =>
    impact.ok
      ? done({ call: request.call, impact: impact.value } as PreviewReply, NO_HOLDS)
      : refuse(done, impact.fault),
  );
}

function preview(context: RequestContext, request: PreviewRequest): Task<Result<Impact>> {
  if (request.call === 'previewDeleteTopics') return ofDeletion(context, request);
  if (request.call === 'previewAlterSettings') return ofDefaults(context, request.changes);
  return ofAlteration(context, { ...request, call: 'alterTopic', validateOnly: true });
}

function* ofDeletion(
  context: RequestContext,
  request: PreviewRequest & { call: 'previewDeleteTopics' },
): Task<Result<Impact>> {
  const names = [...new Set(request.names)];
  const topics: Topic[] = request.unchecked ? names.flatMap((name) => context.metadata.topic(name) ?? []) : [];
  for (const name of request.unchecked ? [] : names) {
    const removed = yield* catalogStep<'changed'>(context, { type: 'remove', name, validateOnly: true });
    if (!removed.ok) return removed;
    topics.push(removed.value.topic);
  }
  const survey = new Survey(context);
  const deleted = yield* survey.addTopics(topics);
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
  return ok({
    deleted,
    effects: effects.filter((effect) => effect.dropped > 0 || !ending.includes(effect)),
    notes: [...ending.map((effect) => `Ends ${effect.name === '' ? '' : 'the '}${consumerText(effect)}.`), ...notes],
  });
}

function* ofAlteration(context: RequestContext, request: RequestOf<'alterTopic'>): Task<Result<Impact>> {
  const reply = yield* wait<Reply | null>((resume) => changeTopic(context, request, resume));
  if (reply?.call === 'refused') return { ok: false, fault: reply.fault };
  const before = yield* wait<Result<Topic>>((resume) => context.topics.byName(request.name, false, resume));
  if (!before.ok) return before;
  const survey = new Survey(context);
  if (!survey.mayDescribe('topic', request.name))
    return ok({ ...NO_IMPACT, notes: [`Counting messages needs the describe right on topic ${request.name}.`] });
  const after = (reply as Reply & { call: 'alterTopic' }).topic;
  const changes = [[before.value, after.settings]] as const;
  const ofLimits = yield* ofRetention(survey, changes);
  const impact = sumOfImpacts([ofLimits, yield* ofUnmapping(new Survey(context), before.value, after, ofLimits)]);
  return ok({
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

function* ofDefaults(context: RequestContext, changes: readonly SettingChange[]): Task<Result<Impact>> {
  const plan = context.settings?.plan(changes) ?? failed('UNAVAILABLE', 'this node has no settings');
  if (!plan.ok) return plan;
  const { defaults: settings } = plan.value;
  const notes = changes.some(({ key }) => key === 'groups.offsetRetentionMs') ? [EXPIRING_OFFSETS] : [];
  if (Object.keys(settings).length === 0) return ok({ ...NO_IMPACT, notes });
  const change = { scope: 'all', settings } as const;
  const validated = yield* submitSettings<'defaults'>(context, { type: 'alterDefaults', change, validateOnly: true });
  if (!validated.ok) return validated;
  const topics = yield* allTopics(context);
  if (!topics.ok) return topics;
  // A value that is set also replaces the one that a Kafka client has set for a single broker.
  const given = Object.entries(settings).filter(([, value]) => value !== null);
  const changed = { ...validated.value.changed, ...Object.fromEntries(given) };
  const altered = topics.value.map((topic): TopicChange => [topic, applyDefaults(topic, changed).settings]);
  const impact = yield* ofRetention(new Survey(context), altered);
  return ok({ ...impact, notes: [...impact.notes, ...finalityNotes(context, altered), ...notes] });
}
