/** The configuration of the cluster, or of one app, as one document. */
import { Type } from '@sinclair/typebox';
import { GRACE_MS_MAX } from '../../model/access/access.ts';
import { MIB } from '../../model/limits.ts';
import { type Api, flag } from '../api.ts';
import { Apps } from '../apps/apps.ts';
import { ApiError } from '../errors.ts';
import type { Session } from '../session.ts';

const DOCUMENT_BYTES_MAX = 32 * MIB;
const APPLY = {
  document: Type.Record(Type.String(), Type.Unknown()),
  dryRun: flag('Only list the changes.'),
  prune: flag('Delete and reset what the sections of the document lack.'),
};
const GRACE = { minimum: 0, maximum: GRACE_MS_MAX, description: 'How long the passwords that it replaces stay valid.' };

const load = () => import('../configuration/configuration.ts');

export function configurationRoutes(api: Api): void {
  /** A user with fewer rights would see only a part of the configuration, and prune the rest. */
  function requireAdministrator({ principal }: Session): void {
    if ((api.broker.host.security.allowance(principal)?.share ?? 1) < 1)
      throw new ApiError(403, 'ACCESS_DENIED', `user ${principal.user} is not an administrator`);
  }

  /** The rights come first, so that the response does not tell whether another app exists. */
  async function requireApp(session: Session, app: string): Promise<void> {
    if (!session.speaksFor(app)) requireAdministrator(session);
    (await Apps.load(api, session)).requireLive(app);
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
      body: { ...APPLY, graceMs: Type.Optional(Type.Integer(GRACE)) },
    },
    async ({ session, body }) => {
      requireAdministrator(session);
      return (await load()).applyConfiguration({ api, session }, body.document, body);
    },
  );

  api.get(
    '/apps/:name/configuration',
    {
      summary: "Export an app's topics, queues, schemas and grants; the app and its team may do so",
      access: 'delegated',
    },
    async ({ session, params: { name: app } }): Promise<Record<string, unknown>> => {
      await requireApp(session, app);
      return (await load()).exportConfiguration({ api, session, app }, false);
    },
  );

  api.post(
    '/apps/:name/configuration',
    {
      summary: 'Make an app match its configuration; repeat the request while more is true',
      access: 'delegated',
      body: APPLY,
    },
    async ({ session, params: { name: app }, body }) => {
      await requireApp(session, app);
      return (await load()).applyConfiguration({ api, session, app }, body.document, body);
    },
  );
}
