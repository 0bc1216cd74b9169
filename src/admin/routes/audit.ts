/** The audit logs of all nodes, as one list. */
import { Type } from '@sinclair/typebox';
import type { AuditEntry } from '../../requests/calls/access.ts';
import type { Api } from '../api.ts';
import { PAGE, type Page, page } from '../lists.ts';
import { gatherReports, type MissingNode } from '../monitoring/reports.ts';
import { reused } from '../monitoring/reused.ts';

const AUDIT_ENTRIES = 1_000;

export interface ClusterAudit extends Page<AuditEntry & { readonly node: number }> {
  /** The nodes whose entries are left out. */
  readonly missing: readonly MissingNode[];
}

export function auditRoutes(api: Api): void {
  const { broker } = api;
  const own = broker.settings.node;
  const readPeers = reused(() =>
    gatherReports(broker, 'nodes', async (at) =>
      at.node === own ? [] : broker.monitor({ kind: 'auditLog', limit: AUDIT_ENTRIES }, at),
    ),
  );

  api.get(
    '/audit',
    {
      summary: `List the last ${AUDIT_ENTRIES} audit entries of each node, newest first`,
      access: 'delegated',
      query: { ...PAGE, limit: Type.Integer({ default: 50, minimum: 1, maximum: AUDIT_ENTRIES }) },
    },
    async ({ session, query }): Promise<ClusterAudit> => {
      // This call also checks the caller's right.
      const { entries } = await session.call({ call: 'auditLog', limit: AUDIT_ENTRIES });
      const { reports, missing } = await readPeers();
      const all = [{ node: own, report: entries }, ...reports]
        .flatMap(({ node, report }) => report.map((entry) => ({ ...entry, node })).reverse())
        .sort((a, b) => Number(a.time < b.time) - Number(a.time > b.time));
      return { ...page(all, query), missing };
    },
  );
}
