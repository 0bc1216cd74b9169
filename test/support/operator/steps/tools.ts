/** Steps that use the remaining tools beside the application. None of them may cost it a message. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { IDLE_KEY } from '../application.ts';
import { idIn, idsOf, isUntouched } from '../ledger.ts';
import type { Operator } from '../operator.ts';
import type { Action, Draw } from './action.ts';
import { leaveBacklog } from './undo.ts';

function writeFile({ app }: Operator, name: string, text: string): string {
  const path = join(app.site.folder, name);
  writeFileSync(path, text);
  return path;
}

/** The topic must still have each message that no step has deleted, also if only the store has it. */
async function readTopic(operator: Operator, { source: topic }: Draw): Promise<void> {
  const { app } = operator;
  const stored = app.ledger.messagesOf(topic).filter(({ isAcknowledged, isStored }) => isAcknowledged && isStored);
  if (!app.topics.has(topic) || !(await operator.run({ cli: `sub ${topic} --exit-at-end` }))) return;
  const ids = new Set(operator.response.text.replaceAll('\\', '').split('\n').map(idIn));
  const missing = stored.filter(({ id }) => !ids.has(id));
  if (missing.length > 0) app.report('missing', topic, `it no longer has ${idsOf(missing)}`);
}

/** The request is made only once, since a repetition could store the message twice. */
async function sendOverHttp(operator: Operator, { source: topic }: Draw): Promise<void> {
  const { app } = operator;
  if (!app.topics.has(topic)) return;
  const message = app.ledger.open(topic, 'k0');
  const [key, value] = [message.key, JSON.stringify({ id: message.id })];
  const [path, body] =
    topic === 'events'
      ? ['/amqp/exchange/publish?name=events', { routingKey: key, payload: value }]
      : ['/scheduled', { topic, message: { key, value }, delayMs: 1 }];
  const { status, text } = await app.site.api('POST', path, body);
  operator.note(`message ${message.id} is sent with POST ${path}: ${text}`);
  message.isAcknowledged = status === 'done';
}

/** A former location cannot be retired while a consumer has a backlog there. */
async function moveBusinessId(operator: Operator, { consumer, source }: Draw): Promise<void> {
  const { app } = operator;
  const id = `stream-${app.ledger.size}`;
  await leaveBacklog(operator, consumer, source);
  for (const topic of [source, 'effects'])
    if (
      !(await operator.run({
        cli: `business move ${id} --to ${app.site.servers[0]} --topic ${topic}`,
        login: undefined,
      }))
    )
      return;
  const { isDetached, mayLackOffsets } = app.conditionOf(consumer);
  const hasBacklog = app.ledger.entries(consumer, (one) => isUntouched(one) && one.message.isStored).length > 0;
  if ((await operator.run({ cli: `business retire ${id}` })) && hasBacklog && !isDetached && !mayLackOffsets)
    app.report('changed anyway', 'business retire', `it retired ${source}, where ${consumer.name} has a backlog`);
}

export const TOOL_ACTIONS: readonly Action[] = [
  {
    name: 'read a topic from its beginning',
    covers: ['sub'],
    weight: 1.5,
    // A delayed message is not in its topic yet.
    fits: ({ sources }) => !sources.includes('shop.reminders'),
    run: readTopic,
  },
  {
    name: 'send a message over HTTP',
    covers: ['POST /scheduled', 'POST /amqp/exchange/publish'],
    fits: ({ sources }) => sources.includes('shop.reminders') || sources.includes('events'),
    run: sendOverHttp,
  },
  {
    name: 'send an actor a message that it ignores',
    covers: ['actor ask', 'POST /plugins/{}/actor/ask', 'POST /plugins/{}/actor/send'],
    fits: ({ kind }) => kind === 'actors',
    async run({ app, hastily }, { consumer, pick }) {
      if (!app.isWorking(consumer) || app.conditionOf(consumer).mayRefuseToRun) return;
      app.ledger.strangers++;
      await hastily.run({
        cli: `actor ask ${consumer.name} ${IDLE_KEY} {}`,
        api: ['POST', `/plugins/${consumer.name}/actor/${pick('ask', 'send')}?key=${IDLE_KEY}`, {}],
      });
    },
  },
  {
    name: 'move a business id away from a backlog',
    covers: ['business move', 'business retire'],
    weight: 0.5,
    fits: ({ kind }) => !['plugin', 'actors', 'connector'].includes(kind),
    run: moveBusinessId,
  },
  {
    name: "import another broker's files over a backlog",
    covers: ['import rabbitmq', 'import mosquitto'],
    fits: ({ kind }) => kind === 'amqp' || kind === 'mqtt',
    async run(operator, { consumer, source, pick }) {
      await leaveBacklog(operator, consumer, source);
      if (consumer.kind === 'amqp') {
        // Other arguments than the queue has must not make the import replace it.
        const queue = { name: consumer.name, vhost: '/', durable: true, arguments: pick({}, { 'x-max-priority': 5 }) };
        const definitions = { vhosts: [{ name: '/' }], queues: [queue] };
        const file = writeFile(operator, 'definitions.json', JSON.stringify(definitions));
        operator.note(`callboard import rabbitmq, with ${JSON.stringify(definitions)}`);
        // It exits with 1 if the broker refuses a part.
        return operator.app.site.cli(['import', 'rabbitmq', file]);
      }
      writeFile(operator, 'acl', `user device\ntopic read ${source}/#\n`);
      const file = writeFile(operator, 'mosquitto.conf', 'acl_file acl\ncheck_retain_source false\n');
      return operator.run({ cli: ['import', 'mosquitto', file] });
    },
  },
  {
    name: 'add an alert rule and delete it',
    covers: ['PUT /alerts/rules/{}', 'DELETE /alerts/rules/{}'],
    weight: 0.5,
    async run(operator) {
      await operator.run({ api: ['PUT', '/alerts/rules/parked', { measure: 'parkedMessages', above: 0, forMs: 0 }] });
      await operator.run({ api: ['DELETE', '/alerts/rules/parked'] });
    },
  },
];
