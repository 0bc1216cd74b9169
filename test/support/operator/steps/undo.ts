/** Steps that make a mistake and take it back. An undone mistake is allowed no loss, whatever happens in between. */
import { setTimeout as sleep } from 'node:timers/promises';
import { type Impact, lossIn } from '../../../../src/model/operations/impact.ts';
import type { TestNode } from '../../node.ts';
import { until } from '../../until.ts';
import { connectTo } from '../clients.ts';
import {
  amqpRemoval,
  archiveDeletion,
  consumerDeletion,
  consumerReset,
  DEFAULT_RETENTION,
  deadLetterDiscard,
  groupDeletion,
  groupReset,
  queueCleaning,
  queueDeletion,
  queuePurge,
  queueReset,
  recordsDeletion,
  SHORT_DEFAULT_RETENTION,
  shortArchiveRetention,
  shortRetention,
  topicDeletion,
  topicEmptying,
  undoChange,
} from '../commands.ts';
import { ALL_TOPICS, type Consumer, hasQueue, isComponent, readersOf } from '../consumers.ts';
import { impactIn } from '../impact.ts';
import { inTopic } from '../ledger.ts';
import { type Forms, nameOf, type Operator } from '../operator.ts';
import { limitDisk } from '../shortage.ts';
import type { Response } from '../site.ts';
import type { Action, Draw } from './action.ts';
import { restartNode } from './events.ts';
import { offsetsDeleted } from './groups.ts';
import { queueDeleted } from './queues.ts';
import { createTopic, holdsRecords, recordsDeleted, retentionApplied, topicDeleted } from './topics.ts';

interface Mistake {
  readonly forms: Forms;
  /** What the application does while the mistake is in force. */
  meanwhile?(maker: Operator): Promise<unknown>;
  /** Runs before the undo is applied, and returns whether it has applied it. */
  beginUndo?(id: string): Promise<boolean>;
  /** Enters the allowances of a mistake that has become final. */
  final(): unknown;
}

/** Kafka's responses may have only a code. */
const PROTECTED = /protected|POLICY_VIOLATION|TOPIC_DELETION_DISABLED/;
const KEYS = ['k0', 'k1', 'k2', 'k3'];
/** Long enough for retention to act, and for a standby to follow. */
const FOLLOW_MS = { alone: 1_200, standby: 4_000 };
/** A node checks its disk every 2 s. */
const FULL_DISK_MS = 4_500;

const idsOf = async ({ app }: Operator): Promise<string[]> =>
  (await until('the list', () => app.client.admin().undo.list(), { retryErrors: true })).map(({ id }) => id);

/** The broker may give an entry up for a new shortage, but it must tell the user who was offered the undo. */
async function checkGivenUp({ app, login }: Operator, id: string): Promise<void> {
  const isListed = async () => {
    const { json } = await app.site.api('GET', '/undo', undefined, login);
    return (json as { givenUp?: readonly { id: string }[] } | undefined)?.givenUp?.some((one) => one.id === id);
  };
  await until(isListed).catch(() =>
    app.report('missing', `undo ${id}`, 'it was given up, and the list does not say so'),
  );
}

/**
 * Starts an undo that an open transaction in the newer topic holds up, until its command times out. The broker must then
 * finish it alone. Returns false if the command has timed out before the undo began.
 */
async function abandonUndo(operator: Operator, id: string, topic: string): Promise<boolean> {
  const { app } = operator;
  await using client = await connectTo(app.site);
  // The transaction's marker takes an offset too.
  app.ledger.strangers += 2;
  operator.note(`callboard undo apply ${id} times out, while another program has a transaction open in ${topic}`);
  await client.transactionalProducer({ transactionalId: 'other' }).transaction(async (transaction) => {
    await transaction.send({ topic, value: '{}' });
    await app.site.cli(['undo', 'apply', id, '--timeout', '1s']);
  });
  if ((await client.admin().undo.list()).some((entry) => entry.id === id && !entry.isApplying)) return false;
  await until(async () => !(await idsOf(operator)).includes(id)).catch(() =>
    app.report('stuck', `undo apply ${id}`, 'it does not go on without its client'),
  );
  return true;
}

async function fillDisk(operator: Operator): Promise<void> {
  await operator.app.pauseLoad();
  await operator.run({ cli: 'config set disk.freeBytesMin 1024GiB' });
  await sleep(FULL_DISK_MS);
  await operator.run({ cli: 'config unset disk.freeBytesMin' });
  const hasRoom = (node: TestNode) => fetch(`http://127.0.0.1:${node.adminPort}/health/in-sync`).then(({ ok }) => ok);
  await sleep(FULL_DISK_MS);
  await until('room', async () => (await Promise.all(operator.app.site.nodes.map(hasRoom))).every(Boolean));
  if (operator.app.site.layout.shortage === 'disk') await limitDisk(operator);
}

/**
 * Runs the commands that an undo names for the groups that have skipped messages, and excuses the other groups that it
 * names. Queues and sessions get their messages back without help.
 * @param isSpared whether the mistake itself must have left the consumer's messages alone.
 */
async function followNotes(
  operator: Operator,
  { effects, notes }: Impact,
  topics: readonly string[],
  isSpared: (reader: Consumer, topic: string) => boolean,
): Promise<void> {
  const commands = [...notes.join().matchAll(/"callboard ((?:group|queue) reset (\S+) --topic (\S+) [^"]+)"/g)];
  for (const topic of topics)
    for (const reader of readersOf(topic)) {
      const [, cli] = commands.find(([, , name, from]) => name === reader.name && from === topic) ?? [];
      const isNamed = effects.some(({ name, dropped }) => dropped > 0 && [reader.name, ''].includes(name));
      if (cli !== undefined) await operator.app.stopClient(reader);
      if (cli !== undefined && (await operator.plainly.run({ cli }))) operator.mayRepeat(reader, inTopic(topic));
      else if (isNamed && reader.group !== undefined && !isSpared(reader, topic))
        operator.mayDrop(reader, inTopic(topic));
    }
}

/** Whether a dry run has shown a loss. In the CLI, a reset prints a row for each partition instead of an impact. */
function showsLoss(preview: Response): boolean {
  const impact = impactIn(preview);
  return impact ? lossIn(impact) > 0 : Array.isArray(preview.json) && preview.json.some(({ dropped }) => dropped > 0);
}

/** Returns the impact of the undo, if there was one. */
export async function makeAndUndo(operator: Operator, { pick }: Draw, mistake: Mistake): Promise<Impact | undefined> {
  const { app } = operator;
  const { hasStandby } = app.site.layout;
  const before = await idsOf(operator);
  const maker = operator.hastily;
  const preview = await maker.preview(mistake.forms);
  if (!(await maker.run(mistake.forms))) return undefined;
  const [id] = (await idsOf(operator)).filter((one) => !before.includes(one));
  const impact = impactIn(maker.response);
  const offered = impact?.undo?.id;
  if (maker.wasFinal) {
    if (preview.status === 'done')
      app.report('wrong impact', nameOf(mistake.forms), 'its dry run did not say that it has no undo');
  } else if (id === undefined && maker.response.status === 'done' && showsLoss(impact ? maker.response : preview))
    app.report('missing', nameOf(mistake.forms), 'it has dropped messages, and kept nothing to undo that');
  else if (impact !== undefined && (offered !== undefined || lossIn(impact) > 0) && offered !== id)
    app.report('wrong impact', nameOf(mistake.forms), `it offers the undo ${offered}, and the list has ${id}`);
  await mistake.meanwhile?.(maker);
  await sleep(hasStandby ? FOLLOW_MS.standby : FOLLOW_MS.alone);
  // A final deletion would have to be made at both sites.
  const event = pick('none', 'none', 'crash', 'crash', 'restart', ...(hasStandby ? [] : ['full disk', 'forget']));
  if (event === 'crash' || event === 'restart') await restartNode(operator, pick(...app.site.nodes), event === 'crash');
  if (event === 'full disk') await fillDisk(operator.plainly);
  if (event === 'forget' && id) await operator.hastily.run(undoChange('forget', id));

  const isKept = id !== undefined && (await idsOf(operator)).includes(id);
  if (id !== undefined && !isKept && event !== 'full disk' && event !== 'forget')
    app.report('missing', `undo ${id}`, 'its entry was given up without a reason');
  if (id !== undefined && !isKept && event === 'full disk') await checkGivenUp(maker, id);
  if (!isKept) return void (await mistake.final());
  if (await mistake.beginUndo?.(id)) return undefined;
  const undoer = operator.hastily;
  // The user who was offered the undo must be able to apply it.
  await undoer.run({ ...undoChange('apply', id), login: maker.login });
  const { status, text } = undoer.response;
  if (status === 'refused') app.report('failed', `undo apply ${id}`, text);
  if ((await idsOf(operator)).includes(id)) app.report('failed', `undo apply ${id}`, 'its entry is still listed');
  return impactIn(undoer.response);
}

/** A group changes only while nothing consumes in it. */
async function whileIdle(operator: Operator, consumer: Consumer, work: () => Promise<unknown>): Promise<void> {
  const { holds } = operator.app.conditionOf(consumer);
  const pauses = isComponent(consumer) && !holds.has('paused') && !holds.has('removed');
  await operator.app.stopClient(consumer);
  if (pauses) await operator.plainly.setPaused(consumer, true);
  await work();
  if (pauses) await operator.plainly.setPaused(consumer, false);
}

/** Gives a stopped consumer something to lose. */
export async function leaveBacklog({ app }: Operator, consumer: Consumer, source: string): Promise<void> {
  await app.pauseLoad();
  await app.stopClient(consumer);
  for (const key of [undefined, ...KEYS]) await app.send(source, key);
}

/** Returns whether the setting was changed. An AMQP queue gets it from a policy. */
function setProtected({ plainly }: Operator, consumer: Consumer, topic: string, isOn: boolean): Promise<boolean> {
  const { kind, name } = consumer;
  const policy = { pattern: `^${name}$`, definition: { protected: isOn } };
  if (kind === 'amqp') return plainly.run({ rabbitmq: ['PUT', '/policies/%2F/guard', policy] });
  const subject = hasQueue(consumer) ? `queue alter ${name}` : `topic alter ${topic}`;
  return plainly.run({ cli: `${subject} --set protected=${isOn}` });
}

/** A queue's protection extends to the records that it still needs. */
function forbiddenCommands({ app }: Operator, { kind, name }: Consumer, topic: string): Forms[] {
  const ofTopic = [topicDeletion(topic), recordsDeletion(app, topic)];
  if (kind === 'amqp') return [...ofTopic, amqpRemoval('purge', name), amqpRemoval('deleteQueue', name)];
  const ofQueue = [...ofTopic, queuePurge(name), queueDeletion(name), queueCleaning(name, 'waiting')];
  if (kind === 'queue' || kind === 'share') return [...ofQueue, queueReset(name, topic, 'end')];
  const hasArchive = app.ledger.messagesOf(topic).some(({ archiving }) => archiving === 'done');
  const ofArchive = hasArchive ? [archiveDeletion(topic), shortArchiveRetention(topic)] : [];
  return kind === 'jobs' ? ofQueue : [...ofTopic, shortRetention(topic), ...ofArchive];
}

export const UNDO_ACTIONS: readonly Action[] = [
  {
    name: 'delete a topic and undo that',
    covers: ['undo apply', 'undo forget', 'POST /undo/{}/apply', 'DELETE /undo/{}'],
    weight: 3,
    async run(operator, draw) {
      const { app } = operator;
      const { consumer, source: topic, pick } = draw;
      const isTaken = pick(true, false);
      await leaveBacklog(operator, consumer, topic);
      let hasNewerTopic = false;
      const firstNewer = app.ledger.size;
      await makeAndUndo(operator, draw, {
        forms: topicDeletion(topic),
        async meanwhile() {
          // kafkajs leaves its group when its topic is deleted.
          for (const reader of readersOf(topic)) if (reader.name === 'shop.billing') await app.stopClient(reader);
          hasNewerTopic = isTaken && (await createTopic(operator.plainly, topic));
          if (hasNewerTopic) for (const key of KEYS) await app.send(topic, key);
        },
        beginUndo: async (id) => hasNewerTopic && pick(true, false) && abandonUndo(operator, id, topic),
        final: () => topicDeleted(operator.plainly, topic),
      });
      // The consumers of the newer topic get its messages once more.
      for (const reader of readersOf(topic)) operator.mayRepeat(reader, ({ message }) => message.id >= firstNewer);
    },
  },
  {
    name: 'shorten a retention and undo that',
    covers: [],
    weight: 2,
    async run(operator, draw) {
      const { consumer, source: topic, pick } = draw;
      const [isDefault, key] = [pick(false, false, true), DEFAULT_RETENTION];
      const topics = isDefault ? ALL_TOPICS : [topic];
      await leaveBacklog(operator, consumer, topic);
      const impact = await makeAndUndo(operator, draw, {
        forms: isDefault ? SHORT_DEFAULT_RETENTION : shortRetention(topic),
        async final() {
          await operator.plainly.run({
            cli: isDefault ? `config unset ${key}` : `topic alter ${topic} --set retentionMs=7d`,
          });
          for (const one of topics) retentionApplied(operator, one);
        },
      });
      if (impact !== undefined)
        await followNotes(operator, impact, topics, (reader, one) => holdsRecords(operator, reader, one));
    },
  },
  {
    name: 'empty a topic and undo that',
    covers: [],
    weight: 2,
    async run(operator, draw) {
      const { consumer, source: topic } = draw;
      await leaveBacklog(operator, consumer, topic);
      const impact = await makeAndUndo(operator, draw, {
        forms: topicEmptying(topic),
        final: () => recordsDeleted(operator.plainly, topic),
      });
      if (impact !== undefined) await followNotes(operator, impact, [topic], () => false);
    },
  },
  {
    name: 'empty or delete a queue and undo that',
    covers: [],
    weight: 4,
    fits: (consumer) => hasQueue(consumer) || consumer.kind === 'amqp',
    async run(operator, draw) {
      const { consumer, source, pick } = draw;
      const { name } = consumer;
      const drops = () => operator.mayDrop(consumer);
      const meanwhile = () => operator.app.send(source);
      const ofAmqp: Mistake[] = [
        { forms: amqpRemoval('purge', name), meanwhile, final: drops },
        {
          forms: amqpRemoval('deleteQueue', name),
          final: () => Object.assign(operator.app.conditionOf(consumer), { isDetached: true }),
        },
      ];
      await leaveBacklog(operator, consumer, source);
      const ofQueue: Mistake[] = [
        { forms: queuePurge(name), meanwhile, final: drops },
        {
          forms: consumerDeletion(consumer, pick('group', 'offsets')),
          final: () => queueDeleted(operator.plainly, consumer),
        },
        { forms: queueCleaning(name, 'waiting'), meanwhile, final: drops },
        { forms: queueCleaning(name, 'failed'), meanwhile, final: drops },
        { forms: await consumerReset(operator.app, consumer, source, 'end'), final: drops },
      ];
      await makeAndUndo(operator, draw, pick(...(hasQueue(consumer) ? ofQueue : ofAmqp)));
    },
  },
  {
    name: 'discard dead letters and undo that',
    covers: [],
    weight: 2,
    fits: ({ deadLetters }) => deadLetters !== undefined,
    run: (operator, draw) =>
      makeAndUndo(operator, draw, {
        forms: deadLetterDiscard(draw.consumer),
        final: () => operator.mayDrop(draw.consumer, ({ needsOperator }) => needsOperator),
      }),
  },
  {
    name: 'reset or delete a group and undo that',
    covers: [],
    weight: 3,
    fits: ({ group }) => group !== undefined,
    async run(operator, draw) {
      const { consumer, source: topic, pick } = draw;
      const group = consumer.group as string;
      const reset = async (to: 'begin' | 'end'): Promise<Mistake> => ({
        forms: await groupReset(operator.app, group, topic, to),
        final: () =>
          to === 'end' ? operator.mayDrop(consumer, inTopic(topic)) : operator.mayRepeat(consumer, inTopic(topic)),
      });
      const deletion: Mistake = { forms: groupDeletion(group), final: () => offsetsDeleted(operator, consumer) };
      await whileIdle(operator, consumer, async () => {
        await leaveBacklog(operator, consumer, topic);
        await makeAndUndo(operator, draw, pick(await reset('begin'), await reset('end'), deletion));
      });
    },
  },
  {
    name: 'try to empty something that is protected',
    covers: [],
    weight: 2,
    async run(operator, { consumer, source: topic }) {
      const { app, hastily } = operator;
      await leaveBacklog(operator, consumer, topic);
      if (app.conditionOf(consumer).isDetached || !(await app.send(topic, 'k0'))) return;
      if (!(await setProtected(operator, consumer, topic, true))) return;
      for (const forms of forbiddenCommands(operator, consumer, topic)) {
        const preview = await hastily.preview(forms);
        await hastily.run(forms);
        for (const { status, text } of [preview, hastily.response])
          if (status === 'done' || !PROTECTED.test(text))
            app.report('changed anyway', nameOf(forms), `the protection did not refuse it or its dry run: ${text}`);
      }
      await setProtected(operator, consumer, topic, false);
    },
  },
];
