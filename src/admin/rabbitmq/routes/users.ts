/** The routes of users and permissions. */
import { CLUSTER } from '../../../model/access/access.ts';
import type { Broker } from '../../broker.ts';
import { badRequest, missing } from '../errors.ts';
import { checkPatterns, hashFields, permissionOf, userOf } from '../fields.ts';
import { narrowings, type Permission } from '../rules.ts';
import { type User, Users } from '../users.ts';
import { listed } from './lists.ts';
import { created, type Router } from './router.ts';

export const permissionView = ({ withheld: _, ...permission }: Permission) => permission;

/** They include password hashes, so the caller needs `alter` on the cluster. */
export async function userViews(broker: Broker, users: readonly User[]) {
  const documents = await broker.readDocuments('auth');
  const accounts = new Map(documents.map(({ key, json }) => [key, json]));
  return users.map((user) => ({
    ...user,
    ...hashFields(JSON.parse(accounts.get(`user/${user.name}`) ?? '{}').passwordHash),
    limits: {},
  }));
}

export function userRoutes(router: Router): void {
  router.get('/whoami', 'delegated', async ({ session, management }) => {
    const name = session.principal.user;
    const stored = (await management.listing()).documents[`user/${name}`] as Partial<User> | undefined;
    const granted = session.may('alter', CLUSTER) ? 'administrator' : session.may('describe', CLUSTER) && 'monitoring';
    const others = stored?.tags?.filter((tag) => tag !== 'administrator' && tag !== 'monitoring') ?? [];
    return { name, tags: granted ? [granted, ...others] : others };
  });

  router.get('/users', 'admin', async ({ broker, management, query }) =>
    listed(await userViews(broker, (await Users.load(management)).all), query),
  );

  router.get('/users/without-permissions', 'admin', async ({ broker, management, query }) => {
    const { all, permissions } = await Users.load(management);
    const permitted = new Set(permissions.map(({ user }) => user));
    return listed(
      await userViews(
        broker,
        all.filter(({ name }) => !permitted.has(name)),
      ),
      query,
    );
  });

  router.get(
    '/users/:user',
    'admin',
    async ({ broker, management, params }) =>
      (await userViews(broker, [(await Users.load(management)).require(params.user)]))[0],
  );

  router.put('/users/:user', 'admin', async (call) => {
    const { body, params, management } = call;
    const users = await Users.load(management);
    if (users.find(params.user) === undefined && !body.has('password') && !body.has('password_hash'))
      throw badRequest("a new user needs 'password' or 'password_hash'");
    const user = userOf(params.user, body);
    const existed = await users.put(user);
    if (user.secret === undefined) await users.clearPassword(user.name);
    return created(call, existed);
  });

  router.delete('/users/:user', 'admin', async ({ management, params }) =>
    (await Users.load(management)).delete(params.user),
  );

  router.post('/users/bulk-delete', 'admin', async ({ management, body }) => {
    const users = await Users.load(management);
    for (const name of body.words('users')) if (users.find(name)) await users.delete(name);
  });

  const lists = ['/permissions', '/users/:user/permissions', '/vhosts/:vhost/permissions'];
  router.get(lists, 'admin', async ({ management, query, params }) => {
    const { user, vhost } = params as Partial<Permission>;
    const users = await Users.load(management);
    if (user !== undefined) users.require(user);
    const wanted = users.permissions.filter(
      (one) => (user ?? one.user) === one.user && (vhost ?? one.vhost) === one.vhost,
    );
    return listed(wanted.map(permissionView), query);
  });

  router.get('/permissions/:vhost/:user', 'admin', async ({ management, params: { vhost, user } }) => {
    const permission = (await Users.load(management)).permission(user, vhost);
    if (permission === undefined) throw missing(`a permission of '${user}' in vhost '${vhost}'`);
    return permissionView(permission);
  });

  router.put('/permissions/:vhost/:user', 'admin', async (call) => {
    const { vhost, user } = call.params;
    const permission = permissionOf(user, vhost, call.body);
    checkPatterns(permission);
    const [narrowing] = narrowings(permission);
    if (narrowing !== undefined) throw badRequest(`${narrowing}. Write it like ^(orders|billing\\..*)$`);
    const users = await Users.load(call.management);
    const withheld = users.withheld(user, vhost);
    return created(call, await users.permit(user, vhost, { ...permission, ...(withheld.length > 0 && { withheld }) }));
  });

  router.delete('/permissions/:vhost/:user', 'admin', async ({ management, params: { vhost, user } }) => {
    if (!(await (await Users.load(management)).permit(user, vhost, null)))
      throw missing(`a permission of '${user}' in vhost '${vhost}'`);
  });
}
