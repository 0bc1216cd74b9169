/** Steps on topics, their retention and their backups. */
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { IDLE_KEY, KEYS } from '../application.ts';
import {
  DEFAULT_RETENTION,
  recordsDeletion,
  SHORT_DEFAULT_RETENTION,
  shortRetention,
  topicDeletion,
} from '../commands.ts';
import {
  type Consumer,
  consumerNamed,
  isComponent,
  isPlugin,
  isQueue,
  keepsUnconsumed,
  ownerOf,
  PARTITIONS,
  readersOf,
  retentionWaitsFor,
  TOPICS,
} from '../consumers.ts';
import { settingsOf } from '../layout.ts';
import { inTopic, type Selection, type Sent } from '../ledger.ts';
import type { Operator } from '../operator.ts';
import type { Action } from './action.ts';

const MESSAGES_PER_KEY = 3;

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

export function recordsDeleted(operator: Operator, topic: string): void {
  if (topic in TOPICS) operator.empties(topic);
  operator.app.ledger.forget(topic);
  operator.app.ledger.excuseArchiving(operator.app.ledger.messagesOf(topic));
  for (const reader of readersOf(topic)) operator.mayDrop(reader, inTopic(topic));
  tamperedWith(operator, topic);
}

/** Whether an age limit must spare the consumer's unfinished messages. It waits only for a consumer with a position. */
export function holdsRecords({ app }: Operator, reader: Consumer, topic: string): boolean {
  const { mayLackOffsets, isDetached, holds, sources } = app.conditionOf(reader);
  const isDefined = !holds.has('removed') && sources.includes(topic);
  return retentionWaitsFor(reader, topic) && !mayLackOffsets && !isDetached && (isDefined || keepsUnconsumed(topic));
}

/**
 * The selected messages have passed the topic's age limit. That costs the owner of a topic nothing: neither its state,
 * nor its retries, nor its unresolved dead letters.
 */
export function retentionApplied(operator: Operator, topic: string, isOld = (_message: Sent) => true): void {
  operator.app.ledger.forget(topic, isOld);
  for (const reader of readersOf(topic)) {
    operator.noteAbsence(reader);
    if (!holdsRecords(operator, reader, topic))
      operator.mayDrop(reader, ({ message }) => message.topic === topic && isOld(message));
  }
}

/** The last command has made all of the topic's records too old, and must have said whose messages that drops. */
function checkExpiry(operator: Operator, topic: string): void {
  const readers = readersOf(topic);
  if (!readers.some((reader) => retentionWaitsFor(reader, topic))) operator.empties(topic);
  for (const reader of readers) if (holdsRecords(operator, reader, topic)) operator.drops(reader, () => false);
}

/** Sends a few messages of each key, each after the acknowledgement of the one before. */
async function sendInOrder({ app }: Operator, topic: string, lastByKey: Map<string, Sent | undefined>): Promise<void> {
  const sendTo = async (key: string) => {
    for (let count = 0; count < MESSAGES_PER_KEY; count++)
      lastByKey.set(key, await app.send(topic, key, { follows: lastByKey.get(key) }));
  };
  if (topic in TOPICS) await Promise.all(KEYS.map(sendTo));
}

export const alterTopic = (operator: Operator, topic: string, settings: object) =>
  operator.run({
    cli: ['topic', 'alter', topic, ...setFlags(settings)],
    api: ['PATCH', `/topics/${topic}`, { settings }],
  });

async function deleteTopic(operator: Operator, topic: string): Promise<boolean> {
  const isDone = await operator.run(topicDeletion(topic));
  if (isDone) topicDeleted(operator, topic);
  return isDone;
}

export function topicDeleted(operator: Operator, topic: string): void {
  operator.app.topics.delete(topic);
  recordsDeleted(operator, topic);
  for (const reader of readersOf(topic)) {
    const condition = operator.app.conditionOf(reader);
    condition.mayLackOffsets = true;
    condition.isDetached ||= !isComponent(reader);
    // A store needs as many partitions as its topic has.
    condition.mayRefuseToRun ||= reader.kind === 'plugin';
  }
  const owner = ownerOf(topic);
  if (owner && isQueue(owner)) operator.app.conditionOf(owner).isDetached = true;
}

export function createTopic(operator: Operator, name: string): Promise<boolean> {
  const settings = settingsOf(operator.app.site.layout, name);
  return operator.run({
    cli: ['topic', 'create', name, '--partitions', String(PARTITIONS), ...setFlags(settings)],
    api: ['POST', '/topics', { name, partitions: PARTITIONS, settings }],
  });
}

const backupsOf = (operator: Operator): string => join(operator.app.site.folder, 'backups');
const backUp = (operator: Operator) => operator.run({ cli: ['backup', 'create', '--to', backupsOf(operator)] });

/** Makes a backup, and returns what may come again after its restore, and what it may lack. Null if it was refused. */
async function backUpNow(operator: Operator, topic: string) {
  const { app } = operator;
  const entries = readersOf(topic).flatMap((reader) => app.ledger.entries(reader));
  const finished = new Set(entries.filter(({ isCommitted }) => isCommitted));
  const saved = new Set(app.ledger.messagesOf(topic).filter(({ isAcknowledged }) => isAcknowledged));
  if (!(await backUp(operator.plainly))) return null;
  await Promise.all([app.send(topic), app.send(topic)]);
  const mayComeAgain: Selection = (entry) => entry.message.topic === topic && !finished.has(entry);
  return { mayComeAgain, unsaved: () => app.ledger.messagesOf(topic).filter((message) => !saved.has(message)) };
}

/** The mistake has been made, so a dry run alone is followed by the restore. A refusal is a violation. */
async function restore(operator: Operator, ...subject: string[]): Promise<void> {
  const cli = ['backup', 'restore', '--from', backupsOf(operator), ...subject];
  const { plainly } = operator;
  if (!(await operator.run({ cli, hasPreview: true })) && !(await plainly.run({ cli })))
    operator.app.report('failed', 'backup restore', plainly.response.text);
}

/** What was finished after the backup may repeat, and what was sent between the backup and the deletion may be missing. */
async function deleteAndRestore(operator: Operator, topic: string, isRecreated: boolean): Promise<void> {
  const { app } = operator;
  const backup = app.topics.has(topic) ? await backUpNow(operator, topic) : null;
  if (backup === null || !(await operator.plainly.run({ cli: `topic delete ${topic} --yes` }))) return;
  app.ledger.lose(backup.unsaved());
  if (isRecreated) await app.send(topic).then(() => app.send(topic));
  await restore(operator, '--topics', topic);
  for (const reader of readersOf(topic)) {
    operator.mayRepeat(reader, backup.mayComeAgain);
    // kafkajs leaves its group when its topic is deleted.
    if (reader.name === 'shop.billing') await app.stopClient(reader);
  }
}

/** A plugin that goes back to a backup handles its input since then again, and skips none. */
async function rewindPlugin(operator: Operator, plugin: Consumer, topic: string): Promise<void> {
  const { app } = operator;
  const condition = app.conditionOf(plugin);
  const backup = app.topics.has(topic) && app.isWorking(plugin) ? await backUpNow(operator, topic) : null;
  if (backup === null || !(await operator.plainly.setPaused(plugin, true))) return;
  await restore(operator, '--plugins', plugin.name);
  operator.mayRepeat(plugin, backup.mayComeAgain);
  condition.mayMiscount = true;
  await operator.plainly.setPaused(plugin, false);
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
    name: 'restore a topic or a plugin from a backup',
    covers: ['backup restore'],
    async run(operator, { consumer, source, pick }) {
      if (isPlugin(consumer) && pick(true, false)) await rewindPlugin(operator, consumer, source);
      else await deleteAndRestore(operator, source, pick(true, false));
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
    weight: 3,
    async run(operator, { consumer, topic, pick }) {
      const { app } = operator;
      // The keys move to other partitions, while the consumer may still have their earlier messages to handle.
      const lastByKey = new Map<string, Sent | undefined>();
      if (pick(true, true, false)) await app.stopClient(consumer);
      // A deleted ordered queue cannot refuse the partition, and its worker would then need `from` to create it again.
      for (const { name } of readersOf(topic).filter(({ isOrdered }) => isOrdered)) {
        const { json } = await app.site.cli(['queue', 'describe', name, '--json']);
        if (!(json as { topics?: string[] } | undefined)?.topics?.includes(topic)) return;
      }
      await sendInOrder(operator, topic, lastByKey);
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
      // A new producer knows the new partition at once.
      await app.pauseLoad();
      await app.restartProducer();
      await sendInOrder(operator, topic, lastByKey);
      // kafkajs looks for new partitions only every five minutes.
      if (topic === 'shop.orders') await app.stopClient(consumerNamed('shop.billing'));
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
      const key = DEFAULT_RETENTION;
      if (!(await operator.run(isDefault ? SHORT_DEFAULT_RETENTION : shortRetention(topic)))) return;
      if (!isDefault && topic in TOPICS && !keepsUnconsumed(topic)) checkExpiry(operator, topic);
      await sleep(1_200);
      if (isDefault) await operator.run({ cli: `config unset ${key}`, api: ['DELETE', `/settings/${key}`] });
      else await alterTopic(operator.plainly, topic, { retentionMs: '7d' });
      await sleep(200);
      for (const one of isDefault ? Object.keys(TOPICS) : [topic]) retentionApplied(operator, one);
    },
  },
  {
    name: 'delete records',
    covers: ['POST /topics/{}/empty'],
    async run(operator, { topic }) {
      if (await operator.run(recordsDeletion(operator.app, topic))) recordsDeleted(operator, topic);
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
