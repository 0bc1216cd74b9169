/** The cluster's configuration as one document. */
import { Type } from '@sinclair/typebox';
import { MIB } from '../../model/limits.ts';
import { type Api, flag } from '../api.ts';
import { ApiError } from '../errors.ts';
import type { Session } from '../session.ts';

const DOCUMENT_BYTES_MAX = 32 * MIB;

const load = () => import('../configuration/configuration.ts');

export function configurationRoutes(api: Api): void {
  /** A user with fewer rights would see only a part of the configuration, and prune the rest. */
  function requireAdministrator({ principal }: Session): void {
    if ((api.broker.host.security.allowance(principal)?.share ?? 1) < 1)
      throw new ApiError(403, 'ACCESS_DENIED', `user ${principal.user} is not an administrator`);
  }

  api.get(
    '/configuration',
    {
      summary:
        'Export topics, queues, AMQP topology, repeating messages, users, apps, rules, quotas, schemas, alert rules and live settings',
      query: { passwords: flag('Include the hashes of passwords.') },
    },
    async ({ session, query }) => {
      requireAdministrator(session);
      const document = await (await load()).exportConfiguration({ api, session }, query.passwords);
      if (query.passwords) session.audit('exportPasswordHashes', 'cluster', 'cluster');
      return document;
    },
  );

  api.post(
    '/configuration',
    {
      summary: 'Make the cluster match a configuration; repeat the request while more is true',
      bodyBytesMax: DOCUMENT_BYTES_MAX,
      body: {
        document: Type.Record(Type.String(), Type.Unknown()),
        dryRun: flag('Only list the changes.'),
        prune: flag('Delete and reset what the sections of the document lack.'),
      },
    },
    async ({ session, body }) => {
      requireAdministrator(session);
      return (await load()).applyConfiguration({ api, session }, body.document, body);
    },
  );
}
