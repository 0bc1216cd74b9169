/** The audit logs of all nodes, as one list. */
import { Type } from '@sinclair/typebox';
import { AUDIT_ENTRIES_MAX, type AuditEntry, type AuditSearch, type MissingNode } from '../../requests/calls/access.ts';
import type { Api } from '../api.ts';
import { PAGE, type Page, page } from '../lists.ts';

export interface ClusterAudit extends Page<AuditEntry & { readonly node: number }> {
  /** A node has older entries that match, which `total` does not count. */
  readonly more: boolean;
  /** The nodes whose entries are left out. */
  readonly missing: readonly MissingNode[];
}

export function auditRoutes(api: Api): void {
  api.get(
    '/audit',
    {
      summary: `List the last ${AUDIT_ENTRIES_MAX} audit entries of each node that match the search, newest first`,
      access: 'delegated',
      query: { ...PAGE, limit: Type.Integer({ default: 50, minimum: 1, maximum: AUDIT_ENTRIES_MAX }) },
    },
    async ({ session, query }): Promise<ClusterAudit> => {
      const request = { call: 'auditLog', limit: AUDIT_ENTRIES_MAX, search: query.search } as const;
      const { entries, more, missing } = (await session.call(request)) as AuditSearch;
      return { ...page(entries.toReversed(), { ...query, search: '' }), more, missing };
    },
  );
}
