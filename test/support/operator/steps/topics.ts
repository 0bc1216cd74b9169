/** Steps on topics, their retention and their backups. */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { IDLE_KEY } from '../application.ts';
import {
  CONSUMERS,
  consumerNamed,
  isComponent,
  isPlugin,
  isQueue,
  keepsUnconsumed,
  ownerOf,
  PARTITIONS,
  readersOf,
  TOPICS,
} from '../consumers.ts';
import { inTopic } from '../ledger.ts';
import type { Operator } from '../operator.ts';
import type { Action } from './action.ts';

const setFlags = (settings: object): string[] =>
  Object.entries(settings).flatMap(([name, value]) => ['--set', `${name}=${value}`]);

const isHeld = (operator: Operator, topic: string): boolean => {
  const owner = ownerOf(topic);
  const holds = owner && operator.app.conditionOf(owner).holds;
  return holds !== undefined && (holds.has('paused') || holds.has('removed'));
};

/** What the owner of a topic may lose if the operator deletes or changes its records. A running plugin loses nothing. */
function tamperedWith(operator: Operator, topic: string): void {
  const owner = ownerOf(topic);
  if (owner === undefined || topic.endsWith('.results')) return;
  const hasDeadLetters = /\.(dlq|retry)$/.test(topic);
  if (hasDeadLetters) operator.mayDrop(owner, ({ needsOperator }) => needsOperator);
  if (hasDeadLetters || !isHeld(operator, topic)) return;
  const condition = operator.app.conditionOf(owner);
  condition.mayRefuseToRun = true;
  if (topic.includes('.state')) condition.mayLoseState = true;
  else operator.mayDrop(owner);
}

/** A keyed connector does not deliver a redriven message whose original is gone. */
function originalsDeleted(operator: Operator, topic: string): void {
  const { ledger } = operator.app;
  ledger.forget(topic);
  ledger.excuse(consumerNamed('hook'), ({ needsOperator, message }) => needsOperator && !message.isStored);
}

function recordsDeleted(operator: Operator, topic: string, isReported = false): void {
  if (isReported && topic in TOPICS) operator.empties(topic);
  originalsDeleted(operator, topic);
  for (const reader of readersOf(topic)) operator.mayDrop(reader, inTopic(topic));
  tamperedWith(operator, topic);
}

/** Retention spares the messages of a topic with `keepUnconsumed` for every consumer that has a position in it. */
export function retentionApplied(operator: Operator, topic: string): void {
  const { app } = operator;
  if (/\.(state|repartition|inbox)/.test(topic)) return;
  if (keepsUnconsumed(topic)) originalsDeleted(operator, topic);
  else recordsDeleted(operator, topic);
  for (const reader of readersOf(topic)) {
    operator.noteAbsence(reader);
    const { mayLackOffsets, isDetached } = app.conditionOf(reader);
    if (mayLackOffsets || isDetached) operator.mayDrop(reader, inTopic(topic));
  }
}

export const alterTopic = (operator: Operator, topic: string, settings: object, hasPreview = false) =>
  operator.run({
    cli: ['topic', 'alter', topic, ...setFlags(settings)],
    api: ['PATCH', `/topics/${topic}`, { settings }],
    hasPreview,
  });

async function deleteTopic(operator: Operator, topic: string): Promise<boolean> {
  const isDone = await operator.run({
    cli: `topic delete ${topic} --yes`,
    api: ['DELETE', `/topics/${topic}`],
    kafka: [`kafka-topics.sh --delete --topic ${topic}`, (admin) => admin.deleteTopics({ topics: [topic] })],
    hasPreview: true,
  });
  if (!isDone) return false;
  operator.app.topics.delete(topic);
  recordsDeleted(operator, topic, true);
  for (const reader of readersOf(topic)) {
    const condition = operator.app.conditionOf(reader);
    condition.mayLackOffsets = true;
    condition.isDetached ||= !isComponent(reader);
    // A store needs as many partitions as its topic has.
    condition.mayRefuseToRun ||= reader.kind === 'plugin';
  }
  const owner = ownerOf(topic);
  if (owner && isQueue(owner)) operator.app.conditionOf(owner).isDetached = true;
  return true;
}

export const createTopic = (operator: Operator, name: string) =>
  operator.run({
    cli: ['topic', 'create', name, '--partitions', String(PARTITIONS), ...setFlags(TOPICS[name] ?? {})],
    api: ['POST', '/topics', { name, partitions: PARTITIONS, settings: TOPICS[name] ?? {} }],
  });

const backupsOf = (operator: Operator): string => join(operator.app.site.folder, 'backups');
const backUp = (operator: Operator) => operator.run({ cli: ['backup', 'create', '--to', backupsOf(operator)] });

/** A restore must not make a consumer repeat its work, unless the broker cannot know of that consumer. */
async function restore(operator: Operator, pattern: string, topics: readonly string[]): Promise<void> {
  const { app } = operator;
  const cli = ['backup', 'restore', '--from', backupsOf(operator), '--topics', pattern];
  if (!(await operator.run({ cli, hasPreview: true }))) return;
  for (const topic of topics) {
    for (const reader of readersOf(topic)) {
      const condition = app.conditionOf(reader);
      const { holds, sources } = condition;
      // kafkajs leaves its group when its topic is deleted.
      const isUnknown = holds.has('stopped') || holds.has('removed') || reader.name === 'billing';
      if (isUnknown || !sources.includes(topic)) operator.mayRepeat(reader, inTopic(topic));
      condition.mayRefuseToRun ||= reader.name === 'db';
    }
    const owner = ownerOf(topic);
    if (owner && /\.(dlq|retry)$/.test(topic)) operator.mayRepeat(owner, ({ needsOperator }) => needsOperator, 2);
    else if (owner && app.conditionOf(owner).holds.has('removed')) operator.mayRepeat(owner);
    // A restore leaves out the mappings to MQTT and AMQP.
    if (TOPICS[topic]?.mqttPrefix) await alterTopic(operator.plainly, topic, TOPICS[topic]);
  }
}

export const TOPIC_ACTIONS: readonly Action[] = [
  {
    name: 'delete a topic',
    covers: ['topic delete', 'topic create', 'DELETE /topics/{}', 'POST /topics'],
    async run(operator, { topic, pick }) {
      if ((await deleteTopic(operator, topic)) && topic in TOPICS && pick(true, true, false))
        await createTopic(operator, topic);
    },
  },
  {
    name: 'delete topics and restore them',
    covers: ['backup restore'],
    async run(operator, { consumer, topic, pick }) {
      if (!existsSync(backupsOf(operator))) await backUp(operator.plainly);
      const prefix = `${consumer.group}.`;
      const isWhole = isPlugin(consumer) && topic.startsWith(prefix) && pick(true, true, false);
      const topics = isWhole ? [...operator.app.topics.keys()].filter((name) => name.startsWith(prefix)) : [topic];
      for (const one of topics) await deleteTopic(operator, one);
      await restore(operator, isWhole ? `${prefix}*` : topic, topics);
    },
  },
  {
    name: 'back up',
    covers: ['backup create', 'backup prune'],
    async run(operator, { topic, pick }) {
      const from = ['--from', backupsOf(operator)];
      await backUp(operator);
      if (pick(true, false)) await operator.run({ cli: ['backup', 'prune', ...from, '--keep', '1'], hasPreview: true });
      else
        await operator.run({
          cli: ['backup', 'restore', ...from, '--topics', topic, '--as', 'copy.*'],
          hasPreview: true,
        });
    },
  },
  {
    name: 'add a partition',
    covers: ['topic alter', 'PATCH /topics/{}'],
    weight: 2,
    async run(operator, { topic }) {
      const { app } = operator;
      const partitions = (app.topics.get(topic) ?? PARTITIONS) + 1;
      const isDone = await operator.run({
        cli: `topic alter ${topic} --partitions ${partitions}`,
        api: ['PATCH', `/topics/${topic}`, { partitions }],
        kafka: [
          `kafka-topics.sh --alter --topic ${topic} --partitions ${partitions}`,
          (admin) => admin.createPartitions({ topics: [{ name: topic, count: partitions, assignments: null }] }),
        ],
      });
      if (!isDone) return;
      // kafkajs looks for new partitions only every five minutes.
      if (topic === 'orders') await app.stopClient(consumerNamed('billing'));
      // The manual offers more partitions for a store to an operator who accepts its loss.
      const owner = ownerOf(topic);
      if (owner?.kind === 'plugin') Object.assign(app.conditionOf(owner), { mayLoseState: true, mayRefuseToRun: true });
    },
  },
  {
    name: 'shorten a retention by mistake',
    covers: ['config set', 'config unset', 'PUT /settings/{}', 'DELETE /settings/{}'],
    async run(operator, { topic, pick }) {
      const isDefault = pick(false, false, true);
      const key = 'topics.retentionMs';
      const isDone = isDefault
        ? await operator.run({
            cli: `config set ${key} 7`,
            api: ['PUT', `/settings/${key}`, { value: 7 }],
            hasPreview: true,
          })
        : await alterTopic(operator, topic, { retentionMs: 7 }, true);
      if (!isDone) return;
      if (!isDefault && topic in TOPICS && !keepsUnconsumed(topic)) operator.empties(topic);
      await sleep(1_200);
      if (isDefault) await operator.run({ cli: `config unset ${key}`, api: ['DELETE', `/settings/${key}`] });
      else await alterTopic(operator.plainly, topic, { retentionMs: '7d' });
      await sleep(200);
      const all = [...Object.keys(TOPICS), ...CONSUMERS.flatMap(({ owns }) => owns)];
      for (const one of isDefault ? all : [topic]) retentionApplied(operator, one);
    },
  },
  {
    name: 'delete records',
    covers: [],
    async run(operator, { topic }) {
      const length = operator.app.topics.get(topic);
      if (length === undefined) return;
      const partitions = Array.from({ length }, (_, partition) => ({ partition, offset: -1n }));
      const typed = `kafka-delete-records.sh   # all records of ${topic}`;
      if (
        await operator.run({
          kafka: [typed, (admin) => admin.deleteRecords({ topics: [{ name: topic, partitions }] })],
        })
      )
        recordsDeleted(operator, topic);
    },
  },
  {
    name: 'write a record',
    covers: ['pub', 'POST /topics/{}/messages'],
    weight: 2,
    async run(operator, { consumer, topic: drawn, pick }) {
      const topic = pick(drawn, consumer.owns[0] ?? drawn);
      // The value is a correction of the state in the form that `sub` shows, or a message that the consumers ignore.
      const correction = consumer.kind === 'actors' ? '[0,1,{"count":100}]' : '100';
      const isState = topic.includes('.state');
      const value = isState ? pick(correction, null) : '{}';
      const isDone = await operator.run({
        ...(value !== null && { cli: ['pub', topic, '--key', IDLE_KEY, value] }),
        api: ['POST', `/topics/${topic}/messages`, { messages: [{ key: IDLE_KEY, value }] }],
      });
      if (isDone) operator.app.ledger.strangers++;
      if (isDone && isState) tamperedWith(operator, topic);
    },
  },
  {
    name: 'close a topic for a moment',
    covers: ['acl topic', 'PUT /topics/{}/access'],
    async run(operator, { topic, pick }) {
      const setMode = (mode: string) =>
        operator.run({ cli: `acl topic ${topic} --mode ${mode}`, api: ['PUT', `/topics/${topic}/access`, { mode }] });
      if (!(await setMode(pick('read-only', 'write-only')))) return;
      await sleep(700);
      await setMode('read-write');
      // A client gives up when it is denied access.
      for (const reader of [...readersOf(topic), ownerOf(topic) ?? []].flat()) await operator.app.stopClient(reader);
    },
  },
  {
    name: 'apply the exported configuration',
    covers: ['apply', 'POST /configuration'],
    weight: 0.5,
    async run(operator) {
      const { status, text } = await operator.app.site.cli(['export']);
      operator.note('the input is that of "callboard export"');
      if (status === 'done') await operator.run({ cli: 'apply - --yes', input: text });
    },
  },
];
