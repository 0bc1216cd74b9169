/** Steps that make a mistake and take it back. An undone mistake is allowed no loss, whatever happens in between. */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Impact } from '../../../../src/model/operations/impact.ts';
import type { TestNode } from '../../node.ts';
import { until } from '../../until.ts';
import { ALL_TOPICS, type Consumer, isComponent, isQueue, readersOf } from '../consumers.ts';
import { inTopic } from '../ledger.ts';
import type { Forms, Operator } from '../operator.ts';
import type { Action, Draw } from './action.ts';
import { restartNode } from './events.ts';
import { offsetsDeleted } from './groups.ts';
import { queueDeleted } from './queues.ts';
import { createTopic, holdsRecords, retentionApplied, topicDeleted } from './topics.ts';

interface Mistake {
  readonly forms: Forms;
  /** What the application does while the mistake is in force. */
  meanwhile?(): Promise<unknown>;
  /** Enters the allowances of a mistake that has become final. */
  final(): unknown;
}

const KEYS = ['k0', 'k1', 'k2', 'k3'];
/** Long enough for retention to act, and for a standby to follow. */
const FOLLOW_MS = { alone: 1_200, standby: 4_000 };
/** A node checks its disk every 2 s. */
const FULL_DISK_MS = 4_500;

const idsOf = async ({ app }: Operator): Promise<string[]> =>
  (await until('the list', () => app.client.admin().undo.list(), { retryErrors: true })).map(({ id }) => id);

async function fillDisk(operator: Operator): Promise<void> {
  await operator.app.pauseLoad();
  await operator.run({ cli: 'config set disk.freeBytesMin 1024GiB' });
  await sleep(FULL_DISK_MS);
  await operator.run({ cli: 'config unset disk.freeBytesMin' });
  const hasRoom = (node: TestNode) => fetch(`http://127.0.0.1:${node.adminPort}/health/in-sync`).then(({ ok }) => ok);
  await sleep(FULL_DISK_MS);
  await until('room', async () => (await Promise.all(operator.app.site.nodes.map(hasRoom))).every(Boolean));
}

/** Runs the commands that an undo names for the consumers that have skipped messages, and excuses the others that it names. */
async function followNotes(operator: Operator, { effects, notes }: Impact, topics: readonly string[]): Promise<void> {
  const commands = [...notes.join().matchAll(/"callboard ((?:group|queue) reset (\S+) --topic (\S+) [^"]+)"/g)];
  for (const topic of topics)
    for (const reader of readersOf(topic)) {
      const [, cli] = commands.find(([, , name, from]) => name === reader.name && from === topic) ?? [];
      const isNamed = effects.some(({ name, dropped }) => dropped > 0 && [reader.name, ''].includes(name));
      if (cli !== undefined) await operator.app.stopClient(reader);
      if (cli !== undefined && (await operator.plainly.run({ cli }))) operator.mayRepeat(reader, inTopic(topic));
      else if (isNamed && !holdsRecords(operator, reader, topic)) operator.mayDrop(reader, inTopic(topic));
    }
}

/** Returns the impact of the undo, if there was one. */
async function makeAndUndo(operator: Operator, { pick }: Draw, mistake: Mistake): Promise<Impact | undefined> {
  const { app } = operator;
  const { hasStandby } = app.site.layout;
  const before = await idsOf(operator);
  const maker = operator.hastily;
  if (!(await maker.run(mistake.forms))) return undefined;
  const [id] = (await idsOf(operator)).filter((one) => !before.includes(one));
  const offered = (maker.response.json as { impact?: Impact } | undefined)?.impact?.undo?.id;
  if (offered !== undefined && offered !== id) app.report('wrong impact', 'undo list', `it lacks ${offered}`);
  await mistake.meanwhile?.();
  await sleep(hasStandby ? FOLLOW_MS.standby : FOLLOW_MS.alone);
  // A final deletion would have to be made at both sites.
  const event = pick('none', 'none', 'crash', 'crash', 'restart', ...(hasStandby ? [] : ['full disk', 'forget']));
  if (event === 'crash' || event === 'restart') await restartNode(operator, pick(...app.site.nodes), event === 'crash');
  if (event === 'full disk') await fillDisk(operator.plainly);
  if (event === 'forget' && id)
    await operator.hastily.run({ cli: `undo forget ${id}`, api: ['DELETE', `/undo/${id}`] });

  const isKept = id !== undefined && (await idsOf(operator)).includes(id);
  if (id !== undefined && !isKept && event !== 'full disk' && event !== 'forget')
    app.report('missing', `undo ${id}`, 'its entry was given up without a reason');
  if (!isKept) return void (await mistake.final());
  const undoer = operator.hastily;
  await undoer.run({ cli: `undo apply ${id} --timeout 2min`, api: ['POST', `/undo/${id}/apply`, {}] });
  const { status, text, json } = undoer.response;
  if (status === 'refused') app.report('failed', `undo apply ${id}`, text);
  if ((await idsOf(operator)).includes(id)) app.report('failed', `undo apply ${id}`, 'its entry is still listed');
  return (json as { impact?: Impact } | undefined)?.impact;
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
async function leaveBacklog({ app }: Operator, consumer: Consumer, source: string): Promise<void> {
  await app.pauseLoad();
  await app.stopClient(consumer);
  for (const key of [undefined, ...KEYS]) await app.send(source, key);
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
      const firstNewer = app.ledger.size;
      await makeAndUndo(operator, draw, {
        forms: {
          cli: `topic delete ${topic} --yes`,
          api: ['DELETE', `/topics/${topic}`],
          kafka: [`kafka-topics.sh --delete --topic ${topic}`, (admin) => admin.deleteTopics({ topics: [topic] })],
        },
        async meanwhile() {
          // kafkajs leaves its group when its topic is deleted.
          for (const reader of readersOf(topic)) if (reader.name === 'billing') await app.stopClient(reader);
          if (!isTaken || !(await createTopic(operator.plainly, topic))) return;
          for (const key of KEYS) await app.send(topic, key);
        },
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
      const [isDefault, key] = [pick(false, false, true), 'topics.retentionMs'];
      const topics = isDefault ? ALL_TOPICS : [topic];
      await leaveBacklog(operator, consumer, topic);
      const impact = await makeAndUndo(operator, draw, {
        forms: isDefault
          ? { cli: `config set ${key} 7`, api: ['PUT', `/settings/${key}`, { value: 7 }] }
          : {
              cli: `topic alter ${topic} --set retentionMs=7`,
              api: ['PATCH', `/topics/${topic}`, { settings: { retentionMs: 7 } }],
            },
        async final() {
          await operator.plainly.run({
            cli: isDefault ? `config unset ${key}` : `topic alter ${topic} --set retentionMs=7d`,
          });
          for (const one of topics) retentionApplied(operator, one);
        },
      });
      if (impact !== undefined) await followNotes(operator, impact, topics);
    },
  },
  {
    name: 'empty or delete a queue and undo that',
    covers: [],
    weight: 4,
    fits: (consumer) => isQueue(consumer) || consumer.kind === 'amqp',
    async run(operator, draw) {
      const { consumer, source, pick } = draw;
      const { name } = consumer;
      const drops = () => operator.mayDrop(consumer);
      const meanwhile = () => operator.app.send(source);
      const ofAmqp: Mistake[] = [
        { forms: { api: ['POST', `/amqp/queue/purge?name=${name}`, {}] }, meanwhile, final: drops },
        {
          forms: { api: ['DELETE', `/amqp/queue?name=${name}`] },
          final: () => Object.assign(operator.app.conditionOf(consumer), { isDetached: true }),
        },
      ];
      const ofQueue: Mistake[] = [
        { forms: { cli: `queue purge ${name}`, api: ['POST', `/queues/${name}/purge`, {}] }, meanwhile, final: drops },
        {
          forms: { cli: `queue delete ${name}`, api: ['DELETE', `/queues/${name}`] },
          final: () => queueDeleted(operator.plainly, consumer),
        },
        ...['waiting', 'failed'].map((state) => ({
          forms: {
            cli: `queue clean ${name} --state ${state}`,
            api: ['POST', `/queues/${name}/clean`, { state }] as const,
          },
          meanwhile,
          final: drops,
        })),
        {
          forms: {
            cli: `queue reset ${name} --topic ${source} --to end`,
            api: ['POST', `/queues/${name}/reset`, { topic: source, to: 'end' }],
          },
          final: drops,
        },
      ];
      await leaveBacklog(operator, consumer, source);
      await makeAndUndo(operator, draw, pick(...(isQueue(consumer) ? ofQueue : ofAmqp)));
    },
  },
  {
    name: 'discard dead letters and undo that',
    covers: [],
    weight: 2,
    fits: ({ deadLetters }) => deadLetters !== undefined,
    run: (operator, draw) =>
      makeAndUndo(operator, draw, {
        forms: {
          cli: `dlq delete ${draw.consumer.deadLetters} --all`,
          api: ['POST', `/dead-letters/${draw.consumer.deadLetters}/discard`, {}],
        },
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
      const reset = (to: 'begin' | 'end'): Mistake => ({
        forms: {
          cli: `group reset ${group} --topic ${topic} --to ${to === 'end' ? to : 'beginning'}`,
          api: ['POST', `/groups/${group}/reset`, { topic, to }],
        },
        final: () =>
          to === 'end' ? operator.mayDrop(consumer, inTopic(topic)) : operator.mayRepeat(consumer, inTopic(topic)),
      });
      const deletion: Mistake = {
        forms: {
          cli: `group delete ${group}`,
          api: ['DELETE', `/groups/${group}`],
          kafka: [
            `kafka-consumer-groups.sh --delete --group ${group}`,
            (admin) => admin.deleteGroups({ groups: [group] }),
          ],
        },
        final: () => offsetsDeleted(operator, consumer),
      };
      await whileIdle(operator, consumer, async () => {
        await leaveBacklog(operator, consumer, topic);
        await makeAndUndo(operator, draw, pick(reset('begin'), reset('end'), deletion));
      });
    },
  },
  {
    name: 'try to empty something that is protected',
    covers: [],
    async run(operator, { consumer, source: topic }) {
      const { app } = operator;
      const [noun, name] = isQueue(consumer) ? ['queue', consumer.name] : ['topic', topic];
      const protect = (isOn: boolean) => operator.plainly.run({ cli: `${noun} alter ${name} --set protected=${isOn}` });
      if (!(await app.send(topic, 'k0')) || !(await protect(true))) return;
      const attempts: Forms[] = isQueue(consumer)
        ? [{ cli: `queue purge ${name}` }, { cli: `queue delete ${name}`, api: ['DELETE', `/queues/${name}`] }]
        : [
            {
              cli: `topic delete ${topic} --yes`,
              api: ['DELETE', `/topics/${topic}`],
              kafka: [`kafka-topics.sh --delete --topic ${topic}`, (admin) => admin.deleteTopics({ topics: [topic] })],
            },
          ];
      for (const forms of attempts)
        if (await operator.hastily.run(forms)) app.report('changed anyway', name, `${forms.cli} was not refused`);
      await protect(false);
    },
  },
];
