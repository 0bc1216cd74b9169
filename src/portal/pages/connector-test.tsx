/** Tries a connector's rule, or a changed one, on typed or recent messages. Nothing is written or stored. */
import { useState } from 'preact/hooks';
import type { MessageJson } from '../../admin/messages/json.ts';
import type { ConnectorSample, SampleResult } from '../../model/components/connectors.ts';
import { path, request } from '../api.ts';
import { type Field, Input, type Values } from '../components/action.tsx';
import { Badge, Card, Problem } from '../components/layout.tsx';
import { Rows } from '../components/table.tsx';

interface Props {
  name: string;
  group: string;
  topics: readonly string[];
  rule: { where: string; map: string };
}
type Tried = SampleResult & { index: number; sample: ConnectorSample };

const SAMPLES = 10;
const TYPED = ' typed';
const DEAD_LETTERS = ' dead letters';
const TONES = { passed: 'good', filtered: undefined, refused: 'bad' } as const;

/** A test takes keys and headers only as text. */
const sampleOf = (message: MessageJson & { origin?: { topic: string } }): ConnectorSample => ({
  value: message.value,
  base64: message.valueEncoding === 'base64',
  topic: (message.origin ?? message).topic || undefined,
  key: message.keyEncoding ? undefined : (message.key ?? undefined),
  headers: message.headers.flatMap(({ key, value, valueEncoding }) =>
    value === null || valueEncoding || (message.origin && key.startsWith('dlq.')) ? [] : { key, value },
  ),
});

async function samplesOf(group: string, { source = '', value = '', key }: Values): Promise<ConnectorSample[]> {
  if (source === TYPED) return [{ value, key: key || undefined }];
  const url =
    source === DEAD_LETTERS
      ? path`/dead-letters/${group}/messages?limit=${SAMPLES}`
      : path`/topics/${source}/messages?order=newest&peek=true&limit=${SAMPLES}`;
  const { items } = await request<{ items: MessageJson[] }>('GET', url);
  if (items.length === 0) throw new Error('There are no such messages. Type one instead.');
  return items.map(sampleOf);
}

const resultOf = ({ outputs, error }: Tried) => (
  <div class="stack">
    {error}
    {outputs.map(({ topic, key, value, base64 }, index) => (
      <code key={index}>
        {topic && `${topic}: `}
        {key && `(key ${key}) `}
        {base64 && <Badge>base64</Badge>} {value ?? 'null'}
      </code>
    ))}
  </div>
);

export function ConnectorTest({ name, group, topics, rule }: Props) {
  const [values, setValues] = useState<Values>({ ...rule, source: topics[0] ?? TYPED });
  const [{ tried, isBusy, error }, setStatus] = useState<{ tried?: Tried[]; isBusy?: boolean; error?: Error }>({});
  const sources = Object.fromEntries([
    ...topics.map((topic) => [topic, `The newest ${SAMPLES} of ${topic}`]),
    [DEAD_LETTERS, `The first ${SAMPLES} dead letters`],
    [TYPED, 'A message that I type'],
  ]);
  const typed: Field[] = [
    { name: 'value', label: 'Value', type: 'multiline' },
    { name: 'key', label: 'Key', optional: true },
  ];
  const fields: Field[] = [
    { name: 'where', label: 'Where', type: 'multiline', optional: true },
    { name: 'map', label: 'Map', type: 'multiline', optional: true },
    { name: 'source', label: 'Messages', options: sources },
    ...(values.source === TYPED ? typed : []),
  ];
  async function test(): Promise<Tried[]> {
    const samples = await samplesOf(group, values);
    // The definition that is shown has no secrets, so an unchanged part is left to the node.
    const changed = (part: 'where' | 'map') => (values[part] === rule[part] ? undefined : values[part]);
    const body = { samples, where: changed('where'), map: changed('map') };
    const { items } = await request<{ items: SampleResult[] }>('POST', path`/connectors/${name}/test`, body);
    return items.map((result, index) => ({ ...result, index, sample: samples[index] as ConnectorSample }));
  }
  function onSubmit(event: Event): void {
    event.preventDefault();
    setStatus({ isBusy: true });
    test().then(
      (tried) => setStatus({ tried }),
      (error) => setStatus({ error }),
    );
  }
  return (
    <Card>
      <form class="entry stack" onSubmit={onSubmit}>
        <p class="muted">
          A test writes nothing, and does not ask the target whether it would accept the result. To keep a changed rule,
          put it into each node's settings file.
        </p>
        {fields.map((field) => (
          <Input
            key={field.name}
            field={field}
            value={values[field.name] ?? ''}
            onChange={(value) => setValues((before) => ({ ...before, [field.name]: value }))}
          />
        ))}
        <Problem error={error} />
        <div class="row">
          <button type="submit" class="primary" disabled={isBusy}>
            Run test
          </button>
        </div>
      </form>
      <Rows<Tried>
        rows={tried ?? []}
        rowKey={({ index }) => index}
        columns={[
          ['Outcome', ({ outcome }) => <Badge tone={TONES[outcome]}>{outcome}</Badge>],
          ['Message', ({ sample }) => <span title={sample.value ?? ''}>{sample.value ?? 'null'}</span>, 'code'],
          ['Result', resultOf, 'text'],
        ]}
      />
    </Card>
  );
}
