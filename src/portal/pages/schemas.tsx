/** The schema registry, and the binding of subjects to a topic. */
import { diffLines } from 'diff';
import { useMemo } from 'preact/hooks';
import { isJson } from '../../base/json.ts';
import { path, request, useApi } from '../api.ts';
import { Action, type Field, Select, type Values } from '../components/action.tsx';
import { Json } from '../components/json.tsx';
import { Badge, Card, Empty, EmptyList, Facts, Links, Page, Pending } from '../components/layout.tsx';
import { PagedTable } from '../components/table.tsx';
import { indentJson } from '../messages/decode.ts';
import { useUrlState } from '../url-state.ts';

interface Subject {
  readonly subject: string;
  readonly version: number;
  readonly id: number;
  readonly schemaType?: string;
}

const FORMATS: Values = { AVRO: 'Avro', JSON: 'JSON Schema', PROTOBUF: 'Protobuf' };
const LEVELS = ['BACKWARD', 'FORWARD', 'FULL'].flatMap((level) => [level, `${level}_TRANSITIVE`]).concat('NONE');
const TEXT: Field = { name: 'schema', label: 'Definition', type: 'multiline' };
const NEW_SUBJECT: readonly Field[] = [
  { name: 'subject', label: 'Subject', help: "Confluent's serializers use the topic's name followed by -value." },
  { name: 'schemaType', label: 'Format', options: FORMATS },
  TEXT,
];

const register = (subject: string, schema: object) =>
  request('POST', path`/registry/subjects/${subject}/versions`, schema);

export const SchemasPage = () => (
  <Page
    title="Schemas"
    about="Bind a subject to a topic, and the broker rejects messages that do not match."
    actions={
      <Action
        label="Register schema"
        kind="primary"
        fields={NEW_SUBJECT}
        run={({ subject = '', ...schema }) => register(subject, schema)}
      />
    }
  >
    <PagedTable<Subject & { compatibility: string; topics: string[] }>
      url="/schemas"
      noun="subjects"
      rowKey={({ subject }) => subject}
      empty={
        <EmptyList of="schemas" command={`schema.registry.url=${new URL('registry', location.href)}`}>
          Register one here, or point a serializer at this node.
        </EmptyList>
      }
      columns={[
        ['Subject', ({ subject }) => <Links to="schemas" names={[subject]} />, '', 'subject'],
        ['Format', ({ schemaType = 'AVRO' }) => <Badge>{FORMATS[schemaType]}</Badge>],
        ['Compatibility', ({ compatibility }) => compatibility, '', 'compatibility'],
        ['Enforced on', ({ topics }) => <Links to="topics" names={topics} />],
        ['Version', ({ version }) => version, 'number', 'version'],
        ['Id', ({ id }) => id, 'number', 'id'],
        [
          '',
          ({ subject, compatibility }) => (
            <Action
              label="Edit"
              title={`Edit ${subject}`}
              fields={[{ name: 'compatibility', label: 'Compatibility', options: LEVELS, initial: compatibility }]}
              run={(values) => request('PUT', path`/registry/config/${subject}`, values)}
            />
          ),
          'actions',
        ],
      ]}
    />
  </Page>
);

function Changes({ url, from, to }: { url: string; from: number; to: string }) {
  const { data, error } = useApi<{ schema: string }>(`${url}/versions/${from}`, 600_000);
  const parts = useMemo(
    () => data && diffLines(`${indentJson(data.schema)}\n`, `${to}\n`, { timeout: 1_000 }),
    [data, to],
  );
  if (data === undefined) return <Pending error={error} />;
  return (
    <Card title={`Changes since version ${from}`}>
      <pre class="diff">
        {parts?.map(({ added, removed, value }, index) => {
          const Part = added ? 'ins' : removed ? 'del' : 'span';
          return <Part key={index}>{value.replace(/^(?=.)/gm, added ? '+ ' : removed ? '- ' : '  ')}</Part>;
        }) ?? 'The versions differ too much to compare.'}
      </pre>
    </Card>
  );
}

export function SubjectPage({ name }: { name: string }) {
  const url = path`/registry/subjects/${name}`;
  const [version, setVersion] = useUrlState('version', 'latest');
  const versions = useApi<number[]>(`${url}/versions`, 10_000).data ?? [];
  const { data, error } = useApi<Subject & { schema: string; references?: unknown }>(
    url + path`/versions/${version}`,
    10_000,
  );
  if (data === undefined) return <Pending error={error} />;
  const { schemaType = 'AVRO', references } = data;
  const text = indentJson(data.schema);
  const previous = versions.findLast((one) => one < data.version);
  const actions = (
    <>
      <Action
        label="Delete subject"
        kind="danger"
        confirm={name}
        run={() => request('DELETE', url).then(() => location.assign('#/schemas'))}
      >
        All its versions are removed from the list.
      </Action>
      <Action
        label="Add version"
        kind="primary"
        fields={[{ ...TEXT, initial: text }]}
        run={({ schema }) => register(name, { schema, schemaType, references })}
      />
    </>
  );
  return (
    <Page title={name} parent={['Schemas', '#/schemas']} actions={actions} error={error}>
      <Card
        title={`${FORMATS[schemaType]} · version ${data.version} · id ${data.id}`}
        actions={
          <Select
            aria-label="Version"
            options={['latest', ...versions.map(String).reverse()]}
            value={version}
            onChange={setVersion}
          />
        }
      >
        {isJson(text) ? <Json key={data.id} text={text} /> : <pre>{text}</pre>}
      </Card>
      {previous !== undefined && <Changes key={previous} url={url} from={previous} to={text} />}
    </Page>
  );
}

export function SchemaBinding({ url }: { url: string }) {
  const { data, error } = useApi<{ value: string[]; key: string[]; onFailure: string }>(url, 30_000);
  const binding = error ? undefined : data;
  if (binding === undefined && error?.status !== 404) return <Pending error={error} />;
  const list = (text = ''): string[] => text.split(/\s*,\s*/).filter(Boolean);
  const fields: Field[] = [
    { name: 'value', label: 'Subjects for values', initial: binding?.value.join(', '), optional: true },
    { name: 'key', label: 'Subjects for keys', initial: binding?.key.join(', '), optional: true },
    { name: 'onFailure', label: 'Invalid messages', options: ['reject', 'ignore'], initial: binding?.onFailure },
  ];
  const actions = (
    <>
      {binding && (
        <Action label="Unbind" kind="danger" run={() => request('DELETE', url)}>
          The topic will accept any message.
        </Action>
      )}
      <Action
        label="Bind subjects"
        fields={fields}
        run={({ value, key, onFailure }) =>
          request('PUT', url, { ...binding, value: list(value), key: list(key), onFailure })
        }
      />
    </>
  );
  const subjects = (names: string[]) => (names.length > 0 ? <Links to="schemas" names={names} /> : 'Not checked');
  return (
    <Card title="Validation" actions={actions}>
      {binding ? (
        <Facts
          of={[
            ['Values', subjects(binding.value)],
            ['Keys', subjects(binding.key)],
            ['Invalid messages', binding.onFailure],
          ]}
        />
      ) : (
        <Empty title="This topic accepts any message" />
      )}
    </Card>
  );
}
