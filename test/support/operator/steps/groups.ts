/** Steps on consumer groups, including those of plugins and connectors. */
import { edgeOffsets, groupDeletion, groupReset } from '../commands.ts';
import type { Consumer } from '../consumers.ts';
import { ALL, inTopic } from '../ledger.ts';
import type { Operator } from '../operator.ts';
import type { Action } from './action.ts';

const hasGroup = ({ group }: Consumer): boolean => group !== undefined;

/** An actor's message passes through a second topic, so one that is repeated in both is handled many times. */
const REPEATS_IN_TRANSIT = 8;

export function offsetsDeleted(operator: Operator, consumer: Consumer, select = ALL): void {
  operator.mayRepeat(consumer, select, consumer.kind === 'actors' ? REPEATS_IN_TRANSIT : 1);
  operator.app.conditionOf(consumer).mayLackOffsets = true;
}

export const GROUP_ACTIONS: readonly Action[] = [
  {
    name: 'reset a group',
    covers: ['group reset', 'POST /groups/{}/reset'],
    weight: 3,
    fits: hasGroup,
    async run(operator, { consumer, source, topic: drawn, pick }) {
      const group = consumer.group as string;
      const topic = drawn.endsWith('.repartition') ? drawn : source;
      const to = pick('begin' as const, 'begin' as const, 'end' as const);
      if (!(await operator.run(await groupReset(operator.app, group, topic, to)))) return;
      if (to === 'end' && topic === source) operator.drops(consumer, inTopic(source));
      else if (to === 'end') operator.mayDrop(consumer);
      else if (topic === source) operator.replays(consumer, topic);
      else operator.mayRepeat(consumer, ALL, REPEATS_IN_TRANSIT);
    },
  },
  {
    name: "commit a topic's end over HTTP",
    covers: ['POST /groups/{}/commit'],
    weight: 0.5,
    fits: hasGroup,
    async run(operator, { consumer, source: topic }) {
      await operator.app.stopClient(consumer);
      const ends = await edgeOffsets(operator.app, topic, 'end');
      const cursor = ends.map(({ partition, offset }) => `${partition}:${offset}`).join();
      if (await operator.run({ api: ['POST', `/groups/${consumer.group}/commit`, { topic, cursor }] }))
        operator.mayDrop(consumer, inTopic(topic));
    },
  },
  {
    name: 'delete a group',
    covers: ['group delete', 'DELETE /groups/{}'],
    fits: hasGroup,
    async run(operator, { consumer }) {
      if (await operator.run(groupDeletion(consumer.group as string))) offsetsDeleted(operator, consumer);
    },
  },
  {
    name: 'delete offsets',
    covers: [],
    weight: 0.5,
    fits: hasGroup,
    async run(operator, { consumer, source }) {
      const groupId = consumer.group as string;
      const topics = [{ name: source, partitionIndexes: [0] }];
      const typed = `kafka-consumer-groups.sh --delete-offsets --group ${groupId} --topic ${source}:0`;
      if (await operator.run({ kafka: [typed, (admin) => admin.deleteConsumerGroupOffsets({ groupId, topics })] }))
        offsetsDeleted(operator, consumer, inTopic(source));
    },
  },
  {
    name: 'pause or limit a group for a moment',
    covers: ['group pause', 'group resume', 'group limit'],
    weight: 0.5,
    fits: hasGroup,
    async run(operator, { consumer: { group }, source, pick }) {
      const [hold, release] = pick(
        [`group pause ${group}`, `group resume ${group}`],
        [`group limit ${group} --messages 1`, `group limit ${group} --messages none`],
      ) as [string, string];
      // A component's refusal names its pause as an alternative, after which the command is still refused.
      if (!(await operator.plainly.run({ cli: hold }))) return;
      await operator.app.send(source);
      await operator.run({ cli: release });
    },
  },
];
