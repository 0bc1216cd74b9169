/** The changes to an app. Administrators may make all, and its team those to its secrets and the grants on its topics. */

import type { AppGrant } from '../../admin/routes/app-views.ts';
import {
  APP_DEFAULTS,
  APP_LIMITS,
  type App,
  type AppDetails,
  type AppLimits,
  type AppSecrets,
  appNameOf,
  countsBytes,
  GRANTS,
  showLimit,
} from '../../model/budgets/app.ts';
import { createNew, path, previewed, request, useApi, withQuery } from '../api.ts';
import { useCaller } from '../caller.ts';
import { Action, type Field, type Values } from '../components/action.tsx';
import { Card, Empty, Facts, Links } from '../components/layout.tsx';
import { PagedTable } from '../components/table.tsx';
import { bytes, parseDuration, parseSize, sizeText, time } from '../format.ts';

export interface AppRights {
  readonly administers: boolean;
  manages(app: string): boolean;
}

export function useAppRights(): AppRights {
  const { administers, teams } = useCaller();
  return { administers, manages: (app) => administers || teams.includes(app) };
}

const LABELS: Readonly<Record<string, string>> = {
  partitionsMax: 'Partitions',
  storedBytesMax: 'Stored bytes',
  produceRate: 'Produced bytes per second',
  fetchRate: 'Consumed bytes per second',
  requestPercentage: 'Request time, in percent of a thread',
  connectionsMax: 'Connections',
};
const TEAM: Field = { name: 'team', label: 'Team', optional: true, help: 'A group of the identity provider.' };
const urlOf = (name: string): string => path`/apps/${name}`;
const useSingleSignOn = (): boolean => useApi<{ enabled: boolean }>('/login/oidc', 600_000).data?.enabled === true;

const limitField = (limit: keyof AppLimits, value: number | null): Field => ({
  name: limit,
  label: LABELS[limit] ?? limit,
  type: countsBytes(limit) ? 'size' : 'number',
  optional: true,
  initial: value === null ? '' : countsBytes(limit) ? sizeText(showLimit(limit, value)) : value,
});

/** Only those that differ from `before`, so that the form does not undo what another user has changed meanwhile. */
function limitsIn(values: Values, before?: AppLimits): Partial<AppLimits> {
  const given = APP_LIMITS.filter(
    (limit) => limit in values && !(before && values[limit] === String(limitField(limit, before[limit]).initial)),
  ).map((limit) => {
    const text = values[limit]?.trim() ?? '';
    const value = text === '' ? null : countsBytes(limit) ? parseSize(text) : Number(text);
    if (value !== null && value < 1)
      throw new Error(`"${text}" is not a limit such as ${countsBytes(limit) ? '500MiB or 20GiB' : '50'}.`);
    return [limit, value] as const;
  });
  return Object.fromEntries(given);
}

function secretsOf(result: unknown) {
  const { password, signingKey } = result as AppSecrets;
  if (password === undefined) return <p>The user has kept its password.</p>;
  return (
    <>
      <div class="notice warn">
        <strong>Copy these now.</strong> They are not shown again.
      </div>
      <Facts
        of={[
          ['Password', <code key="password">{password}</code>],
          ['RocketMQ secret key', <code key="key">{signingKey}</code>],
        ]}
      />
    </>
  );
}

const ADOPT: Field = {
  name: 'adopt',
  label: 'If the name is in use',
  options: { no: 'Refuse, and list what uses it', yes: 'Take over the user, topics and virtual host' },
};

export const CreateApp = () => (
  <Action
    label="Create app"
    kind="primary"
    fields={[
      { name: 'name', label: 'Name', help: 'Lower-case letters, digits and hyphens.' },
      ...(useSingleSignOn() ? [TEAM] : []),
      limitField('storedBytesMax', APP_DEFAULTS.storedBytesMax),
      limitField('partitionsMax', APP_DEFAULTS.partitionsMax),
      ADOPT,
    ]}
    run={({ name, team, adopt, ...values }) =>
      createNew('POST', '/apps', { name, team: team || undefined, adopt: adopt === 'yes', ...limitsIn(values) })
    }
    outcome={secretsOf}
  >
    The app gets a user and the names that start with its own. An empty limit is none.
  </Action>
);

export const CompleteApp = ({ name, state }: App) =>
  state === 'incomplete' && (
    <Action label="Complete" run={() => request('POST', '/apps', { name })} outcome={secretsOf}>
      Creates the parts that the app lacks. Its limits stay.
    </Action>
  );

export const ChangeLimits = ({ name, limits }: App) => (
  <Action
    label="Change limits"
    fields={APP_LIMITS.map((limit) => limitField(limit, limits[limit]))}
    run={(values) => request('PATCH', urlOf(name), limitsIn(values, limits))}
  >
    An empty limit is none.
  </Action>
);

/** An app and its team have no right on the topic of its virtual host, which lacks its prefix. */
export const topicLink = (app: string, topic: string, { administers }: AppRights) =>
  administers || appNameOf(topic) === app ? <Links to="topics" names={[topic]} /> : topic;

/** Advice for the kind of messages that takes most of the largest topic's bytes. */
function cureFor({ name, contents: [largest] }: AppDetails) {
  const topics = <a href={`#${urlOf(name)}/storage`}>its topics</a>;
  if (largest && 2 * largest.scheduledBytes > largest.bytes)
    return (
      <>
        Cancel some of the <a href="#/scheduled">delayed messages</a> for {topics}
      </>
    );
  if (largest && 2 * largest.copiedBytes > largest.bytes)
    return <>Delete the retained MQTT messages of {topics}, or purge their queues</>;
  return <>Delete messages or shorten the retention of {topics}</>;
}

export function FullNotice({ app, rights }: { app: AppDetails; rights: AppRights }) {
  const { name, limits, usage, contents } = app;
  const [largest] = contents;
  const limit = limits.storedBytesMax ?? 0;
  // A doubled limit may still be below what the app stores.
  const proposal = limit * Math.max(2, Math.ceil((1.5 * usage.storedBytes) / limit));
  return (
    <div class="notice bad with-action">
      <span class="grow">
        <strong>The app has reached its storage limit of {bytes(limit)}.</strong> Its topics refuse new messages.{' '}
        {largest && (
          <>
            The largest is <strong>{largest.topic}</strong>, with {bytes(largest.bytes)}.{' '}
          </>
        )}
        {cureFor(app)}
        {rights.administers ? ', or raise the limit.' : ', or ask an administrator to raise the limit.'}
      </span>
      {rights.administers && (
        <Action
          label="Raise the limit"
          kind="primary"
          fields={[{ ...limitField('storedBytesMax', proposal), optional: false }]}
          run={(values) => request('PATCH', urlOf(name), limitsIn(values))}
        >
          The app stores {bytes(usage.storedBytes)}. Each replica needs that much disk space.
        </Action>
      )}
    </div>
  );
}

function Secrets({ app: { name, team, previousSecretsUntil: until }, rights }: { app: App; rights: AppRights }) {
  const patch = (body: object) => request('PATCH', urlOf(name), body);
  const hasTeams = useSingleSignOn();
  const actions = rights.manages(name) && (
    <>
      {rights.administers && (hasTeams || team !== null) && (
        <Action
          label="Change team"
          fields={[{ ...TEAM, initial: team ?? '' }]}
          run={(values) => patch({ team: values.team || null })}
        >
          Its members have the app's rights, and may replace its secrets and grant its topics.
        </Action>
      )}
      {until !== undefined && (
        <Action label="End the old secrets" kind="danger" run={() => patch({ graceMs: 0 })}>
          Programs that still use them lose access at once.
        </Action>
      )}
      <Action
        label="Replace secrets"
        fields={[
          {
            name: 'grace',
            label: 'Keep the old secrets valid for',
            type: 'duration',
            initial: '1d',
            help: 'With 0, they end at once.',
          },
        ]}
        run={({ grace }) => patch({ newSecrets: true, graceMs: parseDuration(grace) || undefined })}
        outcome={secretsOf}
      >
        The app gets a new password and a new RocketMQ secret key.
      </Action>
    </>
  );
  return (
    <Card title="Team and secrets" actions={actions}>
      <Facts
        of={[
          ['Team', team ?? 'None'],
          ['Old secrets', until === undefined ? 'None are valid' : `Valid until ${time(until)}`],
        ]}
      />
    </Card>
  );
}

export function AppAccess({ app, rights }: { app: App; rights: AppRights }) {
  const { name } = app;
  const grant = rights.manages(name) && (
    <Action
      label="Grant"
      title="Grant a topic to an app"
      kind="primary"
      fields={[
        { name: 'app', label: 'App', initial: rights.administers ? name : '' },
        { name: 'access', label: 'Access', options: GRANTS, initial: 'consume' },
        {
          name: 'topic',
          label: 'Topic',
          among: 'topics',
          initial: rights.administers ? '' : `${name}.`,
          help: 'A name, or a prefix and *.',
        },
      ]}
      run={({ app = '', ...body }) => request('POST', `${urlOf(app)}/grants`, body)}
    />
  );
  const revoke = ({ app, access, topic }: AppGrant) =>
    rights.manages(appNameOf(topic)) && (
      <Action
        label="Revoke"
        kind="danger"
        {...previewed('DELETE', withQuery(`${urlOf(app)}/grants`, { access, topic }))}
      >
        The app {app} loses the right to {access} {topic} at once.
      </Action>
    );
  return (
    <>
      <Secrets app={app} rights={rights} />
      <PagedTable<AppGrant>
        url={`${urlOf(name)}/grants`}
        noun="grants"
        rowKey={(row) => JSON.stringify(row)}
        tools={grant}
        empty={<Empty title="No grants">An app needs none for its own names, which start with {name}.</Empty>}
        columns={[
          ['App', ({ app }) => (rights.administers ? <Links to="apps" names={[app]} /> : app), '', 'app'],
          ['May', ({ access }) => access, '', 'access'],
          ['Topic', ({ topic }) => topic, 'code', 'topic'],
          ['', revoke, 'actions'],
        ]}
      />
    </>
  );
}
