/** Users, logins, ACL rules, bans and the audit log. */

import type { ListedLogin } from '../../admin/logins.ts';
import { ACTIONS, type AclRule, type Ban, RESOURCE_TYPES } from '../../model/access/access.ts';
import type { UserDescription } from '../../requests/calls/access.ts';
import { path, previewed, request, withQuery } from '../api.ts';
import { useCaller } from '../caller.ts';
import { Action, type Field, type Values } from '../components/action.tsx';
import { addBan, LASTING } from '../components/ban.ts';
import { Badge, Empty, Links, Page, Tabs } from '../components/layout.tsx';
import { PagedTable } from '../components/table.tsx';
import { parseDuration, time } from '../format.ts';
import { AuditLog } from './audit-log.tsx';

const PASSWORD: Field = { name: 'password', label: 'Password', type: 'password' };
const ROLE: Field = {
  name: 'role',
  label: 'Role',
  options: { user: 'User: only what the rules allow', admin: 'Administrator: every right' },
};
const accountOf = ({ name, password, role }: Values) => ({
  name,
  password: password || undefined,
  admin: role === 'admin',
});

const userActions = ({ name, admin }: UserDescription) => (
  <>
    <Action
      label="Edit"
      title={`Edit ${name}`}
      fields={[
        { ...PASSWORD, label: 'New password', optional: true },
        {
          name: 'grace',
          label: 'Grace period',
          type: 'duration',
          optional: true,
          help: 'How long the old password stays valid, for example 1h. Without one, it ends at once.',
          when: ({ password }) => Boolean(password),
        },
        { ...ROLE, initial: admin ? 'admin' : 'user' },
      ]}
      run={(values) =>
        request('PATCH', path`/users/${name}`, {
          ...accountOf(values),
          graceMs: values.password && values.grace ? parseDuration(values.grace) : undefined,
        })
      }
    />
    <Action
      label="Delete"
      kind="danger"
      title={`Delete ${name}`}
      confirm={name}
      {...previewed('DELETE', path`/users/${name}`)}
    >
      The user's rules are deleted and its clients lose access.
    </Action>
  </>
);

type User = UserDescription & { app: boolean };

function roleOf({ admin, app }: User) {
  if (admin) return <Badge tone="accent">administrator</Badge>;
  return app ? <Badge tone="good">app</Badge> : <Badge>user</Badge>;
}

const Users = () => (
  <PagedTable<User>
    url="/users"
    noun="users"
    rowKey={({ name }) => name}
    tools={
      <Action
        label="Create user"
        kind="primary"
        fields={[{ name: 'name', label: 'Name' }, PASSWORD, ROLE]}
        run={(values) => request('POST', '/users', accountOf(values))}
      />
    }
    empty={<Empty title="No users yet">One account works for every protocol.</Empty>}
    columns={[
      ['Name', ({ name, app }) => <Links to={app ? 'apps' : 'usage'} names={[name]} />, '', 'name'],
      ['Role', roleOf, '', 'admin'],
      [
        'Credentials',
        ({ mechanisms, hasSigningKey }) =>
          [...mechanisms.map(({ mechanism }) => mechanism), ...(hasSigningKey ? ['signing key'] : [])].join(', '),
      ],
      ['', userActions, 'actions'],
    ]}
  />
);

const Logins = () => (
  <>
    <PagedTable<ListedLogin>
      url="/logins"
      noun="logins"
      rowKey={(login) => JSON.stringify(login)}
      empty={<Empty title="No logins" />}
      columns={[
        ['User', ({ user }) => <Links to="usage" names={[user]} />, '', 'user'],
        ['Logged in with', ({ type }) => <Badge>{type}</Badge>, '', 'type'],
        ['Groups', ({ groups }) => groups.join(', ') || '–', 'text'],
        ['Expires', ({ expiresAt }) => time(expiresAt), '', 'expiresAt'],
      ]}
    />
    <p class="muted">These are the cluster's logins to the portal. The connections of programs are under Clients.</p>
  </>
);

const RESOURCE = {
  name: 'name',
  label: 'Resource name',
  initial: '*',
  help: 'A name, a prefix such as orders.*, or * for all.',
};
const RULE: readonly Field[] = [
  { name: 'user', label: 'User', among: 'users', help: '* stands for every user.' },
  { name: 'effect', label: 'Effect', options: ['allow', 'deny'] },
  { name: 'action', label: 'Action', options: [...ACTIONS, 'all'] },
  { name: 'type', label: 'Resource type', options: RESOURCE_TYPES },
  { ...RESOURCE, among: 'topics', when: ({ type }) => type === 'topic' },
  { ...RESOURCE, when: ({ type }) => type !== 'topic' },
  { name: 'address', label: 'From address', initial: '*', help: 'An IP address, a CIDR range, or *.' },
];

async function addRule({ name = '', ...rest }: Values) {
  if (/\*./.test(name)) throw new Error(`"${name}" is not a valid pattern. A * may only be the last character.`);
  const prefix = /.\*$/.test(name);
  return request('POST', '/acls', { ...rest, name: prefix ? name.slice(0, -1) : name, prefix });
}

const resourceOf = ({ type, name, prefix }: AclRule): string => `${type} ${name}${prefix ? '*' : ''}`;

const Rules = () => (
  <PagedTable<AclRule>
    url="/acls"
    noun="rules"
    rowKey={(rule) => JSON.stringify(rule)}
    tools={<Action label="Add rule" kind="primary" fields={RULE} run={addRule} />}
    empty={<Empty title="No rules yet">Users other than administrators may do only what a rule allows.</Empty>}
    columns={[
      ['User', ({ user }) => <strong>{user}</strong>, '', 'user'],
      ['Effect', ({ effect }) => <Badge tone={effect === 'allow' ? 'good' : 'bad'}>{effect}</Badge>, '', 'effect'],
      ['Action', ({ action }) => action, '', 'action'],
      ['Resource', resourceOf, 'code', 'name'],
      ['From', ({ address }) => (address === '*' ? 'Anywhere' : address), '', 'address'],
      [
        '',
        (rule) => (
          <Action label="Remove" title="Remove rule" kind="danger" {...previewed('DELETE', withQuery('/acls', rule))}>
            The rule “{rule.effect} {rule.user} to {rule.action} {resourceOf(rule)}” ends at once.
          </Action>
        ),
        'actions',
      ],
    ]}
  />
);

const BAN: readonly Field[] = [
  { name: 'type', label: 'Type', options: ['user', 'address'] },
  { name: 'name', label: 'User', among: 'users', when: ({ type }) => type === 'user' },
  { name: 'name', label: 'IP address or CIDR range', when: ({ type }) => type !== 'user' },
  LASTING,
];

const Bans = () => (
  <PagedTable<Ban>
    url="/bans"
    noun="bans"
    rowKey={({ type, name }) => `${type}/${name}`}
    tools={<Action label="Add ban" kind="primary" fields={BAN} run={addBan} />}
    empty={<Empty title="No bans">A ban keeps out a user or an address, whatever its rights.</Empty>}
    columns={[
      ['Name', ({ name }) => name, 'code', 'name'],
      ['Type', ({ type }) => type, '', 'type'],
      ['Until', ({ until }) => (until === undefined ? 'Permanent' : time(until))],
      [
        '',
        ({ type, name }) => (
          <Action
            label="Lift"
            title={`Lift the ban on ${name}`}
            {...previewed('DELETE', withQuery('/bans', { type, name }))}
          />
        ),
        'actions',
      ],
    ]}
  />
);

export function AccessPage({ tab }: { tab: string }) {
  const { secured, administers } = useCaller();
  return (
    <Page title="Users and rights" about="Accounts and rules apply to every protocol, the API and this portal.">
      {!secured && (
        <div class="notice warn">
          <strong>Logins are off.</strong> Users and rules take effect once the node runs with auth.enabled.
        </div>
      )}
      <Tabs
        base="#/access"
        current={tab}
        panels={{
          Users: <Users />,
          ...(administers && { Logins: <Logins /> }),
          Rules: <Rules />,
          Bans: <Bans />,
          ...(administers && { 'Audit log': <AuditLog /> }),
        }}
      />
    </Page>
  );
}
