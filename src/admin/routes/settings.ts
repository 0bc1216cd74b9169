/** This node's settings, and changes of the live ones for the whole cluster. */

import { Type } from '@sinclair/typebox';
import { settingDescriptions } from '../../settings/settings.ts';
import type { Api } from '../api.ts';
import { IF_MATCH } from '../conditions.ts';
import { DRY_RUN, type Run } from '../dry-run.ts';
import { PAGE, page } from '../lists.ts';
import type { Session } from '../session.ts';

export type SettingReport = Awaited<ReturnType<typeof describeSettings>>[number];

async function describeSettings(session: Session) {
  const values = new Map((await session.call({ call: 'settings' })).settings.map((one) => [one.key, one]));
  return settingDescriptions.map(({ key, description, defaultText, flag, environment, allowed, applies }) => {
    const { text: value = '', from = 'node', version } = values.get(key) ?? {};
    return { key, value, default: defaultText, description, flag, environment, allowed, from, applies, version };
  });
}

async function change(session: Session, key: string, value: string | null, run: Run, ifVersion?: string) {
  const client = await session.client();
  const change = { changes: [{ key, value }], validateOnly: false, ...(ifVersion && { ifVersion }) };
  await client.operate({ call: 'alterSettings', ...change }, run.options, true);
  return run.report();
}

export function settingRoutes(api: Api): void {
  const access = 'delegated';

  api.get(
    '/settings',
    { summary: 'List the settings of this node, without secrets', access, query: PAGE },
    async ({ session, query }) =>
      page(await describeSettings(session), query, ({ allowed: _, version: __, ...shown }) =>
        Object.values(shown).join(' '),
      ),
  );

  api.put(
    '/settings/:key',
    {
      summary: 'Change a live setting on every node',
      access,
      respondsToDryRun: true,
      headers: IF_MATCH,
      body: { value: Type.Unsafe<string | number | boolean>({ type: ['string', 'number', 'boolean'] }), ...DRY_RUN },
    },
    ({ session, params, body, run, ifVersion }) => change(session, params.key, String(body.value), run, ifVersion),
  );

  api.delete(
    '/settings/:key',
    {
      summary: 'Return a live setting to the value that each node started with',
      access,
      query: DRY_RUN,
      headers: IF_MATCH,
      respondsToDryRun: true,
    },
    ({ session, params, run, ifVersion }) => change(session, params.key, null, run, ifVersion),
  );
}
