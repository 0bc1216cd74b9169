/** The audit logs of all nodes. */
import type { ClusterAudit } from '../../admin/routes/audit.ts';
import { useApi } from '../api.ts';
import { Badge, Empty } from '../components/layout.tsx';
import { LeftOut } from '../components/refusals.tsx';
import { PagedTable } from '../components/table.tsx';
import { time } from '../format.ts';

export const AuditLog = () => (
  <>
    <LeftOut missing={useApi<ClusterAudit>('/audit?limit=1', 10_000).data?.missing} what="entries" />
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
        ['Operation', ({ operation }) => operation, '', 'operation'],
        ['Resource', ({ resource }) => resource, 'code', 'resource'],
        ['Result', ({ error }) => <Badge tone={error ? 'bad' : 'good'}>{error ?? 'ok'}</Badge>],
      ]}
    />
  </>
);
