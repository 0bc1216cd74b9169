/** Steps on consumer groups, including those of plugins and connectors. */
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
      const offsets = await operator.app.client
        .admin()
        .offsets(topic, to)
        .catch(() => undefined);
      if (offsets === undefined) return;
      const partitionOffsets = offsets.map(({ partition, offset }) => ({ partition, offset: BigInt(offset) }));
      const isDone = await operator.run({
        cli: `group reset ${group} --topic ${topic} --to ${to === 'end' ? 'end' : 'beginning'}`,
        api: ['POST', `/groups/${group}/reset`, { topic, to }],
        kafka: [
          `kafka-consumer-groups.sh --reset-offsets --execute --group ${group} --topic ${topic} --to-${to === 'end' ? 'latest' : 'earliest'}`,
          (admin) => admin.alterConsumerGroupOffsets({ groupId: group, topics: [{ name: topic, partitionOffsets }] }),
        ],
        hasPreview: true,
      });
      if (!isDone) return;
      if (to === 'end' && topic === source) operator.drops(consumer, inTopic(source));
      else if (to === 'end') operator.mayDrop(consumer);
      else if (topic === source) operator.replays(consumer, topic);
      else operator.mayRepeat(consumer, ALL, REPEATS_IN_TRANSIT);
    },
  },
  {
    name: 'delete a group',
    covers: ['group delete', 'DELETE /groups/{}'],
    fits: hasGroup,
    async run(operator, { consumer }) {
      const group = consumer.group as string;
      const isDone = await operator.run({
        cli: `group delete ${group}`,
        api: ['DELETE', `/groups/${group}`],
        kafka: [
          `kafka-consumer-groups.sh --delete --group ${group}`,
          (admin) => admin.deleteGroups({ groups: [group] }),
        ],
        hasPreview: true,
      });
      if (isDone) offsetsDeleted(operator, consumer);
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
