/** Users, ACL rules, bans and topic modes. */

import { Type } from '@sinclair/typebox';
import { brokerDateNow } from '../../../runtime/platform/broker-now.ts';
import { ACTIONS, RESOURCE_TYPES, TOPIC_MODES } from '../../model/access/access.ts';
import { type Api, natural, oneOf } from '../api.ts';
import { readApps } from '../apps/storage.ts';
import { DRY_RUN } from '../dry-run.ts';
import { invalid, notFound } from '../errors.ts';
import { PAGE, page } from '../lists.ts';

const access = 'delegated';

const ACCOUNT = {
  password: Type.Optional(Type.String()),
  signingKey: Type.Optional(Type.String({ description: 'The secret key of RocketMQ clients; empty to remove it.' })),
  admin: Type.Optional(Type.Boolean()),
};

const GRACE = Type.Optional(natural('How long the old secrets stay valid. Without a new secret, 0 ends a rotation.'));

const ACL_RULE = {
  effect: oneOf(['allow', 'deny'], { default: 'allow' }),
  user: Type.String({ description: 'A user name, or *.' }),
  address: Type.String({ default: '*', description: 'An IP address, a CIDR range, or *.' }),
  action: oneOf([...ACTIONS, 'all']),
  type: oneOf(RESOURCE_TYPES),
  name: Type.String({ description: 'A resource name, or *.' }),
  prefix: Type.Boolean({ default: false }),
};

const BAN = { type: oneOf(['address', 'user']), name: Type.String() };

export function accessRoutes(api: Api): void {
  api.get('/users', { summary: 'List users', access, query: PAGE }, async ({ session, query }) => {
    const [{ users }, apps] = await Promise.all([session.call({ call: 'users' }), readApps(api.broker)]);
    return page(
      users.map((user) => ({ ...user, app: apps.has(user.name) })),
      query,
      ({ name }) => name,
    );
  });

  api.post(
    '/users',
    { summary: 'Create a user', access, body: { name: Type.String(), ...ACCOUNT } },
    async ({ session, body }) => {
      await session.call({ call: 'alterUser', create: true, ...body });
    },
  );

  api.patch(
    '/users/:name',
    { summary: "Change a user's password or role", access, body: { ...ACCOUNT, graceMs: GRACE } },
    async ({ session, params: { name }, body }) => {
      await session.call({ call: 'alterUser', create: false, name, ...body });
    },
  );

  api.delete(
    '/users/:name',
    { summary: 'Delete a user and its rules', access, query: DRY_RUN, respondsToDryRun: true },
    async ({ session, params, run }) =>
      run.report(await (await session.client()).access().deleteUser(params.name, run.options)),
  );

  api.get('/acls', { summary: 'List ACL rules', access, query: PAGE }, async ({ session, query }) =>
    page((await session.call({ call: 'acls' })).rules, query),
  );

  api.post('/acls', { summary: 'Add an ACL rule', access, body: ACL_RULE }, async ({ session, body }) => {
    await session.call({ call: 'alterAcls', add: [body], remove: [] });
  });

  api.delete(
    '/acls',
    { summary: 'Remove an ACL rule', access, query: { ...ACL_RULE, ...DRY_RUN }, respondsToDryRun: true },
    async ({ session, query: { dryRun: _, ...rule }, run }) => {
      if ((await (await session.client()).access().removeRules([rule], run.options)) === 0) throw notFound('the rule');
      return run.report();
    },
  );

  api.get('/bans', { summary: 'List bans', access, query: PAGE }, async ({ session, query }) =>
    page((await session.call({ call: 'bans' })).bans, query),
  );

  api.post(
    '/bans',
    {
      summary: 'Ban a user or an address',
      access,
      body: { ...BAN, until: Type.Optional(natural('Unix ms; by default forever.')) },
    },
    async ({ session, body }) => {
      if ((body.until ?? Infinity) <= brokerDateNow())
        throw invalid('until', 'must be in the future; DELETE lifts a ban');
      await session.call({ call: 'alterBan', ban: body });
    },
  );

  api.delete(
    '/bans',
    { summary: 'Lift a ban', access, query: { ...BAN, ...DRY_RUN }, respondsToDryRun: true },
    async ({ session, query: { type, name }, run }) => {
      await (await session.client()).access().unban({ type, name }, run.options);
      return run.report();
    },
  );

  api.get(
    '/topics/:name/access',
    { summary: 'Show who may use a topic', access },
    async ({ session, params: { name } }) => {
      const { call: _, ...topicAccess } = await session.call({ call: 'topicAccess', name });
      return topicAccess;
    },
  );

  api.put(
    '/topics/:name/access',
    { summary: "Set a topic's mode", access, body: { mode: oneOf(TOPIC_MODES) } },
    async ({ session, params: { name }, body }) => {
      await session.call({ call: 'topicAccess', name, ...body });
    },
  );
}
