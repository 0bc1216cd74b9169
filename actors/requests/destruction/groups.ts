/** The calls that reset or delete the offsets of a consumer group. */

import { componentsOf } from '../../../src/model/components/components.ts';
import { ok } from '../../../src/model/faults.ts';
import type { Consumer, Effect } from '../../../src/model/operations/impact.ts';
import { countText } from '../../../src/model/operations/impact-text.ts';
import type { ReplyOf, RequestOf } from '../../../src/requests/request.ts';
import { sumOf } from '../../../src/requests/shapes/messages.ts';
import type { Task } from '../../messaging/task.ts';
import { Survey } from '../dependents/survey.ts';
import { connectorsCall } from '../plugins.ts';
import { handle, handlerOf, type RequestContext } from '../request-context.ts';
import { groupCallWithRocketmq, keyOf } from '../rocketmq-groups.ts';
import { undoableGroupCall } from '../undo/offsets.ts';
import type { Counted, Destructions } from './sequence.ts';

const CHOICE =
  'If the group consumes again, it repeats those messages by starting at the beginning, and drops the others only by starting at the end.';

export const GROUPS = {
  resetGroup: {
    check: (context, request, done) => undoableGroupCall(context, { ...request, dryRun: true }, done),
    countReply: countReset,
    keeps: 'always',
    apply: undoableGroupCall,
  },
  deleteGroup: { check: undoableGroupCall, count: countDeletion, keeps: 'always', apply: undoableGroupCall },
  dropOffsets: {
    check: handlerOf(function* (context, { call, group, places }) {
      const described = yield* handle(context, groupCallWithRocketmq, { call: 'describeGroup', group });
      return described.ok ? ok({ call, parts: places }) : described;
    }),
    count: countDeletion,
    keeps: 'always',
    apply: undoableGroupCall,
  },
} satisfies Destructions;

/** The group of a plugin or connector is named as that component. */
export function consumerOfGroup({ metadata }: RequestContext, group: string): Consumer {
  const owner = componentsOf(metadata.documents).ownerOfGroup(group);
  return owner ? { kind: owner.kind, name: owner.name } : { kind: 'group', name: group };
}

function* countReset(
  context: RequestContext,
  { group, places }: RequestOf<'resetGroup'>,
  reply: ReplyOf<'resetGroup'>,
): Counted<'resetGroup'> {
  const consumer = consumerOfGroup(context, group);
  const topics = [...new Set(places.flatMap(({ topic }) => context.metadata.topic(topic) ?? []))];
  const begins = new Map((yield* new Survey(context).measure(topics)).map((span) => [keyOf(span), span.begin]));
  let unknown = 0;
  const parts = reply.parts.map((part) => {
    if ('fault' in part) return { ...part, dropped: 0, repeated: 0 };
    // A component starts at the beginning of a partition in which it has no offset.
    const isUnknown = part.from < 0 && consumer.kind === 'group';
    if (isUnknown) unknown++;
    // The records before the beginning are gone, so they are neither skipped nor read again.
    const begin = begins.get(keyOf(part)) ?? 0;
    const distance = isUnknown ? 0 : Math.max(begin, part.to) - Math.max(begin, part.from);
    return { ...part, dropped: Math.max(0, distance), repeated: Math.max(0, -distance) };
  });
  const [dropped, repeated] = [sumOf(parts, (part) => part.dropped), sumOf(parts, (part) => part.repeated)];
  const notes =
    unknown > 0 ? [`The counts leave out ${countText(unknown, 'partition')} without a committed offset.`] : [];
  return ok({ parts, impact: { deleted: 0, effects: [{ ...consumer, dropped, repeated }], notes } });
}

function* countDeletion(context: RequestContext, request: RequestOf<'deleteGroup' | 'dropOffsets'>) {
  const { group } = request;
  const described = yield* handle(context, groupCallWithRocketmq, { call: 'describeGroup', group });
  if (!described.ok) return described;
  const selected = 'places' in request && new Set(request.places.map(keyOf));
  const positions = described.value.partitions
    .filter((part) => part.committed >= 0 && (!selected || selected.has(keyOf(part))))
    .map(({ committed, begin, end }) => ({ begin, end, at: Math.min(end, Math.max(begin, committed)) }));
  const dropped = sumOf(positions, ({ at, end }) => end - at);
  const repeated = sumOf(positions, ({ begin, at }) => at - begin);
  const effect = { ...consumerOfGroup(context, group), dropped, repeated };
  const notes = dropped + repeated > 0 ? [CHOICE, ...(yield* replayNotes(context, effect))] : [];
  return ok({ impact: { deleted: 0, effects: [effect], notes } });
}

/** Without committed offsets, a `postgres` connector goes by those in its database. */
function* replayNotes(context: RequestContext, { kind, name }: Effect): Task<string[]> {
  if (kind !== 'connector') return [];
  const listed = yield* handle(context, connectorsCall, { call: 'connectors', action: 'list', name });
  if (!listed.ok || listed.value.connectors[0]?.to !== 'postgres') return [];
  return [
    `The connector also keeps its offsets in its database, and continues there unless its table has been replaced by an empty one. To write the rows again, run "callboard connector replay ${name} --from beginning" once it has resumed.`,
  ];
}
