/** A node with accounts, and the ways in which a user can lose a right. */
import test from 'ava';
import { JWT_SECRET, PASSWORD, rule, tokenFor } from '../secure-node.ts';
import { SIGNING_KEY, User } from '../security/model/user.ts';
import { type NodeOptions, startNode } from '../start.ts';

export async function nodeWithAccounts(options: NodeOptions = {}) {
  const node = await startNode({
    engine: 'memory',
    'auth.enabled': true,
    'auth.jwtSecret': JWT_SECRET,
    'auth.superusers': 'admin',
    'admin.password': PASSWORD,
    'admin.port': 0,
    'topics.partitions': 1,
    'groups.initialRebalanceMs': 0,
    'log.level': 'error',
    ...options,
  });
  const admin = new User(node, 'admin', await tokenFor('admin'));
  const client = await admin.native();
  const kafka = await admin.kafka();
  const access = client.access();
  const users = [admin];
  test.after.always(async () => {
    await Promise.all(users.map((user) => user.close()));
    await node.stop();
  });
  return {
    admin,
    kafka,
    client,
    access,
    async userWith(...rights: string[]) {
      const name = `user-${users.length}`;
      await access.addUser(name, { signingKey: SIGNING_KEY });
      await access.addRules(rights.map((right) => rule(name, right)));
      users.push(new User(node, name, await tokenFor(name)));
      return users.at(-1) as User;
    },
    revocations: {
      'a removed rule': ({ name }: User, right: string) => access.removeRules([rule(name, right)]),
      'a deny rule': ({ name }: User, right: string) => access.addRules([{ ...rule(name, right), effect: 'deny' }]),
      'a ban': ({ name }: User) => access.ban({ type: 'user', name }),
    },
  };
}
