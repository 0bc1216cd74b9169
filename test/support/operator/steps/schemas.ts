/** Steps on schemas. A schema refuses new messages, and never those that the broker has acknowledged before. */
import { until } from '../../until.ts';
import type { Forms, Operator } from '../operator.ts';
import type { Action, Draw } from './action.ts';
import { leaveBacklog } from './undo.ts';

const subjectPath = (topic: string): string => `/registry/subjects/${topic}-value`;

/** Binds a schema that every message so far violates, so any later replay, restore or undo of those must pass it by. */
async function bindSchema(operator: Operator, { consumer, source: topic, pick }: Draw): Promise<void> {
  const { app } = operator;
  await leaveBacklog(operator, consumer, topic);
  const schema = JSON.stringify({ properties: { id: { minimum: app.ledger.size } } });
  const commands: Forms[] = [
    { api: ['PUT', pick('/registry/config', `/registry/config/${topic}-value`), { compatibility: 'NONE' }] },
    { api: ['POST', `${subjectPath(topic)}/versions`, { schemaType: 'JSON', schema }] },
    { api: ['PUT', `/topics/${topic}/schema`, { value: [`${topic}-value`] }] },
  ];
  for (const forms of commands) if (!(await operator.run(forms))) return;
  if (!app.topics.has(topic)) return;
  // The nodes learn of a binding one after the other, and the consumers ignore a message that has got through.
  const isRefused = async () => {
    const { status, text } = await app.site.api('POST', `/topics/${topic}/messages`, {
      messages: [{ value: '{"id":-1}' }],
    });
    if (status !== 'refused') app.ledger.strangers++;
    return /does not match/.test(text);
  };
  await until(isRefused).catch(() => app.report('wrong state', topic, 'it accepts a message that its schema forbids'));
}

/** A subject cannot be deleted while it is bound. */
async function unbindSchema(operator: Operator, topic: string): Promise<void> {
  if (await operator.run({ api: ['DELETE', subjectPath(topic)] }))
    operator.app.report('changed anyway', `${topic}-value`, 'it was deleted while a topic was bound to it');
  const paths = [
    `/topics/${topic}/schema`,
    `/registry/config/${topic}-value`,
    `${subjectPath(topic)}/versions/latest`,
    `${subjectPath(topic)}?permanent=true`,
  ];
  for (const path of paths) await operator.run({ api: ['DELETE', path] });
}

export const SCHEMA_ACTIONS: readonly Action[] = [
  {
    name: 'bind or unbind a schema',
    isLasting: true,
    covers: [
      ...['PUT /topics/{}/schema', 'DELETE /topics/{}/schema', 'POST /registry/subjects/{}/versions'],
      ...['PUT /registry/config/{}?', 'DELETE /registry/config/{}?'],
      ...['DELETE /registry/subjects/{}', 'DELETE /registry/subjects/{}/versions/{}'],
    ],
    weight: 2,
    fits: () => true,
    async run(operator, draw) {
      const { status } = await operator.app.site.api('GET', `/topics/${draw.source}/schema`);
      await (status === 'done' ? unbindSchema(operator, draw.source) : bindSchema(operator, draw));
    },
  },
];
