/** Steps on queues, share groups, jobs, dead letters, delayed messages, MQTT sessions and AMQP queues. */
import { parseHandle, type ScheduleHandle } from '../../../../src/model/queues/schedule.ts';
import {
  amqpRemoval,
  consumerDeletion,
  consumerReset,
  deadLetterDiscard,
  queueCleaning,
  queuePurge,
  topicOf,
} from '../commands.ts';
import { type Consumer, hasQueue, isQueue } from '../consumers.ts';
import { idIn, type Selection } from '../ledger.ts';
import type { Forms, Operator } from '../operator.ts';
import type { Action } from './action.ts';

const VERBS = ['cancel', 'remove', 'retry'] as const;

const hasDeadLetters = ({ deadLetters }: Consumer): boolean => deadLetters !== undefined;
const isSpecial: Selection = ({ needsOperator }) => needsOperator;

/** Selects the message whose value or job data is given. */
function withValue(value: unknown): Selection {
  const id = idIn(value);
  return ({ message }) => message.id === id;
}

export async function setQueuePaused(operator: Operator, queue: Consumer, paused: boolean): Promise<void> {
  const isDone = await operator.run({
    cli: `queue ${paused ? 'pause' : 'resume'} ${queue.name}`,
    api: ['PATCH', `/queues/${queue.name}`, { settings: { paused } }],
  });
  if (isDone || !paused) operator.setHold(queue, 'paused', paused);
}

/** Fixes the cause of the dead letters so far, and redrives them. */
export async function redrive(operator: Operator, consumer: Consumer): Promise<void> {
  const { app } = operator;
  const condition = app.conditionOf(consumer);
  condition.failsFrom = Math.max(condition.failsFrom, app.ledger.size);
  const name = consumer.deadLetters;
  await operator.run({ cli: `dlq redrive ${name} --all`, api: ['POST', `/dead-letters/${name}/redrive`, {}] });
  const { redriven = 0 } = (operator.response.json ?? {}) as { redriven?: number };
  if (redriven > 0 && condition.holds.has('removed'))
    app.report('written for no reader', consumer.name, `${redriven} dead letters were redriven to a removed connector`);
}

export function queueDeleted(operator: Operator, consumer: Consumer): void {
  operator.drops(consumer);
  operator.setHold(consumer, 'paused', false);
  operator.app.conditionOf(consumer).isDetached = true;
  // The application declares the queue again, which then starts at the beginning of its topics, unlike a share group.
  if (consumer.kind === 'share') return;
  operator.mayRepeat(consumer);
  operator.mayRepeat(consumer, isSpecial, 2);
}

export const QUEUE_ACTIONS: readonly Action[] = [
  {
    name: 'pause or resume a queue',
    isLasting: true,
    covers: ['queue pause', 'queue resume', 'PATCH /queues/{}'],
    weight: 2,
    fits: hasQueue,
    run: (operator, { consumer }) =>
      setQueuePaused(operator, consumer, !operator.app.conditionOf(consumer).holds.has('paused')),
  },
  {
    name: 'change a queue without effect on its messages',
    covers: ['queue alter', 'queue create', 'queue unpark', 'POST /queues', 'POST /queues/{}/unpark'],
    fits: isQueue,
    run: (operator, { consumer: { name }, source, pick }) =>
      operator.run(
        pick(
          { cli: `queue alter ${name} --set leaseMs=${pick('8s', '12s')}` },
          { cli: `queue create ${name} --topic ${source}`, api: ['POST', '/queues', { name, topics: [source] }] },
          { cli: `queue unpark ${name}`, api: ['POST', `/queues/${name}/unpark`, { action: 'retry' }] },
        ),
      ),
  },
  {
    name: 'purge a queue',
    covers: ['queue purge', 'POST /queues/{}/purge'],
    fits: hasQueue,
    async run(operator, { consumer }) {
      if (await operator.run(queuePurge(consumer.name))) operator.drops(consumer);
    },
  },
  {
    name: 'reset a queue',
    covers: ['queue reset', 'POST /queues/{}/reset'],
    weight: 2,
    fits: hasQueue,
    async run(operator, { consumer, source: topic, pick }) {
      const to = pick('begin', 'begin', 'end');
      if (consumer.kind === 'share' && pick(true, true, false)) await operator.app.stopClient(consumer);
      const isDone = await operator.run(await consumerReset(operator.app, consumer, topic, to));
      if (isDone && to === 'end') operator.drops(consumer);
      else if (isDone) operator.replays(consumer, topic);
    },
  },
  {
    name: 'delete a queue',
    covers: ['queue delete', 'DELETE /queues/{}'],
    fits: hasQueue,
    async run(operator, { consumer, pick }) {
      if (consumer.kind === 'share' && pick(true, true, false)) await operator.app.stopClient(consumer);
      if (await operator.run(consumerDeletion(consumer, pick('group', 'offsets')))) queueDeleted(operator, consumer);
    },
  },
  {
    name: 'clean a queue',
    covers: ['queue clean', 'POST /queues/{}/clean'],
    fits: hasQueue,
    async run(operator, { consumer, pick }) {
      const state = pick('waiting', 'failed', 'completed');
      const isDone = await operator.run(queueCleaning(consumer.name, state));
      if (isDone && state === 'waiting') operator.mayDrop(consumer);
      if (isDone && state === 'failed') operator.mayDrop(consumer, isSpecial);
    },
  },
  {
    name: "change one of a queue's messages",
    covers: VERBS.flatMap((verb) => [`queue ${verb}`, `POST /queues/{}/message/${verb}`]),
    weight: 2,
    fits: hasQueue,
    async run(operator, { consumer, pick }) {
      const [{ name }, verb, state] = [consumer, pick(...VERBS), pick('waiting', 'failed')];
      const { json } = await operator.app.site.cli([
        'queue',
        'messages',
        name,
        '--state',
        state,
        '--limit',
        '1',
        '--json',
      ]);
      const [found] = [(json as { messages?: unknown } | undefined)?.messages ?? json ?? []].flat() as { id: string }[];
      if (found?.id === undefined) return;
      const isDone = await operator.run({
        cli: `queue ${verb} ${name} ${found.id}`,
        api: ['POST', `/queues/${name}/message/${verb}`, { id: found.id }],
        ...(verb !== 'retry' && {
          client: [
            `queues.messages.${verb}('${name}', '${found.id}')`,
            (admin, options) => admin.queues.messages[verb](name, found.id, options),
          ],
          hasPreview: true,
        }),
      });
      const { id: _, ...content } = found;
      if (isDone && verb !== 'retry')
        operator.mayDrop(consumer, withValue(JSON.stringify(content).replaceAll('\\', '')));
    },
  },
  {
    name: 'retry the failed messages',
    covers: ['POST /queues/{}/retry-failed'],
    fits: isQueue,
    run: (operator, { consumer: { name } }) =>
      operator.run({ cli: `queue retry ${name} --failed`, api: ['POST', `/queues/${name}/retry-failed`, {}] }),
  },
  {
    name: 'redrive dead letters',
    covers: ['dlq redrive', 'POST /dead-letters/{}/redrive'],
    weight: 3,
    fits: hasDeadLetters,
    run: (operator, { consumer }) => redrive(operator, consumer),
  },
  {
    name: 'resend a dead letter with another header',
    covers: ['POST /dead-letters/{}/resend'],
    fits: hasDeadLetters,
    async run(operator, { consumer }) {
      const name = consumer.deadLetters as string;
      const { deadLetters } = operator.app.client.admin();
      // If the consumer still fails on the message, it becomes a dead letter again.
      for (const { id } of await deadLetters.list(name, { limit: 1 }).catch(() => []))
        await operator.run({
          api: ['POST', `/dead-letters/${name}/resend`, { id, headers: [{ key: 'corrected', value: 'yes' }] }],
        });
    },
  },
  {
    name: 'discard dead letters',
    covers: ['dlq delete', 'POST /dead-letters/{}/discard'],
    fits: hasDeadLetters,
    async run(operator, { consumer }) {
      if (await operator.run(deadLetterDiscard(consumer))) operator.mayDrop(consumer, isSpecial);
    },
  },
  {
    name: 'cancel or reschedule a delayed message',
    covers: ['scheduled cancel', 'scheduled reschedule', 'DELETE /scheduled/{}', 'PATCH /scheduled/{}'],
    weight: 3,
    fits: ({ sources }) => sources.includes('shop.reminders'),
    async run(operator, { consumer, pick }) {
      const { scheduled } = operator.app.client.admin();
      const last = (await scheduled.list({ topic: 'shop.reminders' }).catch(() => [])).at(-1);
      if (last === undefined) return;
      const path = `/scheduled/${last.handle}`;
      const cancellation: Forms = {
        cli: `scheduled cancel ${last.handle}`,
        api: ['DELETE', path],
        client: [
          `scheduled.cancel('${last.handle}')`,
          (admin, options) => admin.scheduled.cancel(last.handle, options),
        ],
        bare: [
          `cancelScheduled ${last.handle}`,
          () => [{ call: 'cancelScheduled', ...(parseHandle(last.handle) as ScheduleHandle) }],
        ],
        hasPreview: true,
      };
      if (pick(true, false))
        await operator.run({
          cli: `scheduled reschedule ${last.handle} --delay 1s`,
          api: ['PATCH', path, { delayMs: 1 }],
        });
      else if (await operator.run(cancellation)) operator.mayDrop(consumer, withValue(last.value));
    },
  },
  {
    name: 'set or remove a repeating message',
    covers: ['repeat set', 'repeat remove', 'POST /repeats', 'DELETE /repeats'],
    weight: 0.5,
    run: (operator, { topic, pick }) =>
      operator.run(
        pick<Forms>(
          {
            cli: `repeat set ${topic} daily {} --every 1d`,
            api: ['POST', '/repeats', { topic, name: 'daily', everyMs: 86_400_000, message: { value: '{}' } }],
          },
          {
            cli: `repeat remove ${topic} daily`,
            api: ['DELETE', `/repeats?topic=${topic}&name=daily`],
            client: [
              `repeats.remove('${topic}', 'daily')`,
              (admin, options) => admin.repeats.remove(topic, 'daily', options),
            ],
            bare: [
              `removeRepeat ${topic} daily`,
              async (client) => [{ call: 'removeRepeat', topic: (await topicOf(client, topic)).id, name: 'daily' }],
            ],
            hasPreview: true,
          },
        ),
      ),
  },
  {
    name: 'delete an MQTT session',
    covers: ['mqtt session delete', 'DELETE /mqtt/sessions/{}'],
    weight: 2,
    fits: ({ kind }) => kind === 'mqtt',
    async run(operator, { consumer }) {
      const { name } = consumer;
      const isDone = await operator.run({
        cli: `mqtt session delete ${name}`,
        api: ['DELETE', `/mqtt/sessions/${name}`],
        bare: [`deleteMqttSession ${name}`, () => [{ call: 'deleteMqttSession', clientId: name }]],
        hasPreview: true,
      });
      if (!isDone) return;
      operator.drops(consumer);
      operator.app.conditionOf(consumer).isDetached = true;
    },
  },
  {
    name: 'delete the retained messages',
    covers: ['mqtt retained delete', 'DELETE /mqtt/retained'],
    fits: ({ kind }) => kind === 'mqtt',
    run: (operator) =>
      operator.run({
        cli: 'mqtt retained delete #',
        api: ['DELETE', '/mqtt/retained?filter=%23'],
        bare: ['deleteMqttRetained #', () => [{ call: 'deleteMqttRetained', filter: '#' }]],
        hasPreview: true,
      }),
  },
  {
    name: 'purge an AMQP queue',
    covers: ['POST /amqp/queue/purge', 'POST /amqp/queue/peek'],
    weight: 2,
    fits: ({ kind }) => kind === 'amqp',
    async run(operator, { consumer }) {
      await operator.run({ api: ['POST', `/amqp/queue/peek?name=${consumer.name}`, { count: 3 }] });
      if (await operator.run(amqpRemoval('purge', consumer.name))) operator.mayDrop(consumer);
    },
  },
  {
    name: 'delete an AMQP queue or exchange',
    covers: ['DELETE /amqp/queue', 'DELETE /amqp/exchange'],
    weight: 2,
    fits: ({ kind }) => kind === 'amqp',
    async run(operator, { consumer, source, pick }) {
      const forms = pick(amqpRemoval('deleteQueue', consumer.name), amqpRemoval('deleteExchange', source));
      if (await operator.run(forms)) operator.app.conditionOf(consumer).isDetached = true;
    },
  },
];
