/** Logins that wait for password hashes. */
import test from 'ava';
import type { Refusal } from '../../../src/model/refusal.ts';
import { Passwords } from '../../../src/node/security/passwords.ts';

const outcomeOf = (check: Promise<boolean>) => check.catch(({ fault }: Refusal) => fault.code);

test('the retries of impatient clients displace their oldest attempts, whose hashes still count', async (t) => {
  const passwords = new Passwords(2, 3);
  t.teardown(() => passwords.close());
  const accountOf = async (name: string) => ({
    name,
    admin: false,
    stamp: '1',
    scram: await passwords.credentialsFor(name),
  });
  const [gone, impatient] = [await accountOf('gone'), await accountOf('impatient')];
  const attempts = [gone, impatient, impatient, impatient, impatient].map((account) =>
    outcomeOf(passwords.verify(account, account.name)),
  );
  t.deepEqual(await Promise.all(attempts), ['OVERLOADED', 'OVERLOADED', true, true, true]);
  t.false(await passwords.verify(gone, 'wrong'));
  t.false(await passwords.verify(undefined, 'gone', 'stranger'));
  // Nothing can be hashed from here on.
  await passwords.close();
  t.true(await passwords.verify(gone, 'gone'));
  t.is(await outcomeOf(passwords.verify(gone, 'wrong')), 'OVERLOADED');
});

test("a login through another protocol does not wait for a fleet's hashes", async (t) => {
  const passwords = new Passwords();
  t.teardown(() => passwords.close());
  await passwords.verify(undefined, 'starts the thread');
  let hashed = 0;
  const fleet = Array.from({ length: 400 }, (_, index) =>
    passwords.verify(undefined, 'secret', `device-${index}`, 'mqtt').then(() => hashed++),
  );
  await passwords.verify(undefined, 'secret', 'operator');
  t.true(hashed < fleet.length / 2, `${hashed} devices came first`);
  await Promise.all(fleet);
});
