/** The `repeats` section: repeating messages. An entry is the whole definition, so an omitted field has its default. */

import { isDeepStrictEqual } from 'node:util';
import { brokerNow } from '../../../runtime/platform/broker-now.ts';
import { compileCron } from '../../../runtime/platform/cron.ts';
import { crc32c } from '../../client/checksum.ts';
import { buffersOf, contentOf } from '../../client/queue/content.ts';
import type { RepeatOptions } from '../../client/queue/repeats.ts';
import type { MessageContent } from '../../model/message.ts';
import {
  CATCH_UP_MS_DEFAULT,
  REPEAT_EVERY_MS_MIN,
  REPEAT_MS_MAX,
  REPEAT_NAME_CHARS_MAX,
  type RepeatTiming,
  repeatBytesMax,
} from '../../model/queues/repeat.ts';
import { isCompacted, type Topic } from '../../model/topics/topic.ts';
import { TIME_UNITS } from '../../model/units.ts';
import { BatchBuilder } from '../../records/batch-builder.ts';
import type { RepeatReport } from '../../requests/calls/scheduling.ts';
import { contentJson, outgoingMessage } from '../messages/json.ts';
import type { Entry } from './entry.ts';
import { type Cluster, compact, differences, type Section, sortedBy } from './plan.ts';
import { written } from './topics.ts';

const TIMING = ['cron', 'timeZone', 'everyMs', 'catchUpMs'] as const;
const CONTENT = ['key', 'keyEncoding', 'value', 'valueEncoding', 'headers'] as const;

const labelOf = (topic: string, name: string): string => `${topic}/${name}`;

/** Asks without the caller's connection, which would leave out those of write-only topics. */
async function present({ api: { broker } }: Cluster): Promise<Map<string, RepeatReport & { topic: string }>> {
  const { repeating = [] } = await broker.call({ call: 'countScheduled' });
  const topics = (await broker.call({ call: 'topics' })).topics.filter(({ id }) => repeating.includes(id));
  const found = new Map();
  for (const { id, name: topic } of sortedBy(topics, ({ name }) => name)) {
    let after: string | undefined;
    do {
      const page = await broker.call({ call: 'listRepeats', topic: id, ...(after !== undefined && { after }) });
      for (const repeat of page.repeats) found.set(labelOf(topic, repeat.name), { ...repeat, topic });
      after = page.repeats.at(-1)?.name;
    } while (after !== undefined);
  }
  return found;
}

const shownTiming = ({ cron, timeZone, everyMs, catchUpMs }: RepeatTiming, partition: number | undefined) =>
  written(
    compact({ cron, timeZone, everyMs, catchUpMs, partition }, { timeZone: 'UTC', catchUpMs: CATCH_UP_MS_DEFAULT }),
  );

function shownContent(content: MessageContent) {
  const json = contentJson(buffersOf(content));
  return compact({ ...json, headers: json.headers.map((header) => compact(header)) }, { key: null });
}

function timingOf(item: Entry, fields: Record<(typeof TIMING)[number], Entry>): RepeatTiming {
  if (fields.cron.given === fields.everyMs.given || (fields.everyMs.given && fields.timeZone.given))
    item.refuse('must have either cron, with an optional timeZone, or everyMs');
  const catchUpMs = fields.catchUpMs.given
    ? fields.catchUpMs.integer(0, REPEAT_MS_MAX, TIME_UNITS)
    : CATCH_UP_MS_DEFAULT;
  if (fields.everyMs.given)
    return { everyMs: fields.everyMs.integer(REPEAT_EVERY_MS_MIN, REPEAT_MS_MAX, TIME_UNITS), catchUpMs };
  const [cron, timeZone] = [fields.cron.text(), fields.timeZone.text('UTC')];
  const next = compileCron(cron, timeZone);
  if (!next.ok) return item.refuse(next.fault.message);
  if (next.value(brokerNow()) === null) fields.cron.refuse('matches no future time');
  return { cron, timeZone, catchUpMs };
}

const encodingOf = (entry: Entry) => entry.choice(['utf8', 'base64'], 'utf8');
const payloadOf = ({ value, valueEncoding }: Record<'value' | 'valueEncoding', Entry>) => ({
  value: value.value === null ? null : value.text(),
  valueEncoding: encodingOf(valueEncoding),
});

function readContent(item: Entry, fields: Record<(typeof CONTENT)[number], Entry>, { name, settings }: Topic) {
  const message = {
    key: fields.key.given ? fields.key.text() : null,
    keyEncoding: encodingOf(fields.keyEncoding),
    ...payloadOf(fields),
    headers: fields.headers
      .items()
      .map((header) => header.fields('key', 'value', 'valueEncoding'))
      .map((header) => ({ key: header.key.text(), ...payloadOf(header) })),
  };
  if (message.key === null && isCompacted(settings)) fields.key.refuse(`is missing, and topic ${name} is compacted`);
  const content = contentOf(outgoingMessage(name, message, 'message'));
  const builder = new BatchBuilder(0);
  builder.add(0, content.key, content.value, content.headers);
  const { length } = builder.finish(crc32c);
  if (length > repeatBytesMax(settings)) item.refuse(`has ${length} bytes; the limit is ${repeatBytesMax(settings)}`);
  return content;
}

export const repeats: Section = {
  async read(cluster) {
    return [...(await present(cluster)).values()].map(({ topic, name, ...repeat }) => ({
      topic,
      name,
      ...shownTiming(repeat, repeat.partition),
      ...shownContent(repeat),
    }));
  },

  async plan(entry, plan) {
    const existing = await present(plan);
    const listed = await plan.each(entry, async (item, claim) => {
      const fields = item.fields('topic', 'name', ...TIMING, 'partition', ...CONTENT);
      const [topic, name] = [fields.topic.text(), fields.name.text()];
      const label = labelOf(topic, name);
      claim(label);
      if (name === '' || name.length > REPEAT_NAME_CHARS_MAX)
        fields.name.refuse(`must have 1 to ${REPEAT_NAME_CHARS_MAX} characters`);
      if (!plan.topics.has(topic)) fields.topic.refuse(`topic ${topic} is not in the file, and will not exist`);
      const target = plan.listedTopics.get(topic) ?? (await fields.topic.check(() => plan.session.topic(topic)));
      const partition = fields.partition.given ? fields.partition.integer(0, target.partitions.length - 1) : undefined;
      const timing = timingOf(item, fields);
      const content = await item.check(() => readContent(item, fields, target));
      const before = existing.get(label);
      const was = before && shownTiming(before, before.partition);
      const reset = Object.fromEntries(Object.keys(was ?? {}).map((field) => [field, undefined]));
      const details = differences(was, { ...reset, ...shownTiming(timing, partition) });
      if (before && !isDeepStrictEqual(shownContent(before), shownContent(content))) details.push('new message');
      plan.add(before ? 'change' : 'create', 'repeating message', label, details, async () =>
        (await plan.session.client()).schedule({ topic, partition, ...content }, { name, ...timing } as RepeatOptions),
      );
    });
    plan.onPrune(() => {
      for (const [label, { topic, name }] of existing)
        if (!listed.has(label) && plan.covers(topic))
          plan.add('delete', 'repeating message', label, [], async () =>
            (await plan.session.admin()).repeats.remove(topic, name),
          );
    });
  },
};
