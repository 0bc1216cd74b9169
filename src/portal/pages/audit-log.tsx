/** The audit logs of all nodes. */
import type { ClusterAudit } from '../../admin/routes/audit.ts';
import { useApi, withQuery } from '../api.ts';
import { Badge, Empty } from '../components/layout.tsx';
import { LeftOut } from '../components/refusals.tsx';
import { PagedTable } from '../components/table.tsx';
import { time } from '../format.ts';
import { useUrlState } from '../url-state.ts';

/** A node of an older release is missing only from a search. */
function MissingNodes() {
  const [search] = useUrlState('search');
  const { data } = useApi<ClusterAudit>(withQuery('/audit', { search, limit: 1 }), 10_000);
  return <LeftOut missing={data?.missing} what="entries" />;
}

export const AuditLog = () => (
  <>
    <MissingNodes />
    <PagedTable<ClusterAudit['items'][number]>
      url="/audit"
      noun="entries"
      rowKey={(entry) => JSON.stringify(entry)}
      empty={<Empty title="No entries">Changes are recorded while auth.enabled or audit.enabled is on.</Empty>}
      detail={({ details }) => <pre>{details ?? 'No details'}</pre>}
      columns={[
        ['Time', (entry) => time(Date.parse(entry.time)), '', 'time'],
        ['User', ({ user }) => user, '', 'user'],
        ['Address', ({ address }) => address, 'code', 'address'],
        ['Node', ({ node }) => node, '', 'node'],
        ['Operation', ({ operation, action }) => (action ? `${operation} (${action})` : operation), '', 'operation'],
        ['Resource', ({ resource }) => resource, 'code', 'resource'],
        ['Result', ({ error }) => <Badge tone={error ? 'bad' : 'good'}>{error ?? 'ok'}</Badge>],
      ]}
    />
  </>
);
