/** Lists what depends on a topic, a queue or a group. It shows nothing if nothing does. */
import type { Dependent, Dependents as Listed } from '../../model/operations/dependents.ts';
import { consumerText } from '../../model/operations/impact-text.ts';
import { useApi } from '../api.ts';
import { count } from '../format.ts';
import { Card } from './layout.tsx';
import { Table } from './table.tsx';

const POLL_MS = 10_000;

export function Dependents({ url }: { url: string }) {
  const { data, error } = useApi<Listed>(`${url}/dependents`, POLL_MS);
  const { dependents = [], notes = [] } = data ?? {};
  const remarks = error ? [`The dependents could not be listed: ${error.message}.`] : notes;
  if (dependents.length + remarks.length === 0) return null;
  return (
    <Card title="Dependents">
      {dependents.length > 0 && (
        <Table<Dependent>
          rows={dependents}
          rowKey={({ kind, name }) => `${kind}/${name}`}
          columns={[
            ['Dependent', consumerText, '', 'kind'],
            ['Unconsumed', ({ unconsumed }) => count(unconsumed), 'number', 'unconsumed'],
          ]}
        />
      )}
      {remarks.map((remark) => (
        <p key={remark} class="notice warn">
          {remark}
        </p>
      ))}
    </Card>
  );
}
