/**
 * Recorded users and encrypted secrets keep being read. A failure here means a breaking change: fix the code instead
 * of recording the folder again.
 */
import { rmSync } from 'node:fs';
import test from 'ava';
import { REASON } from '../../../src/protocols/mqtt/reasons.ts';
import { restoreFolder } from '../../support/compatibility/fixtures.ts';
import { AUTH, open, RIGHTS, SESSION, USERS_ARCHIVE } from '../../support/compatibility/recorded-users.ts';
import { rule } from '../../support/secure-node.ts';
import { until } from '../../support/until.ts';

const data = restoreFolder(USERS_ARCHIVE);
/** Leaves the owner one topic and one retained message. */
const { admin, owner, stop } = await open(data, { ...AUTH, 'auth.userShare': 0.00001, 'mqtt.retainedMax': 1_000 });
const access = (await admin.native()).access();

const refused = async (kind: string): Promise<number> =>
  Number(
    new RegExp(`indirect_access_refused\\w*{[^}]*kind="${kind}"[^}]*} (\\d+)`).exec(await admin.http.metrics())?.[1] ??
      0,
  );

test.after.always(async () => {
  await stop();
  rmSync(data, { recursive: true });
});

test.serial('the encrypted signing key logs its user in', async (t) => {
  t.is((await (await owner.rocketmq()).request(106)).code, 0);
});

test.serial('the folder does not open without its encryption key', async (t) => {
  const copy = restoreFolder(USERS_ARCHIVE);
  t.teardown(() => rmSync(copy, { recursive: true }));
  await t.throwsAsync(open(copy, { ...AUTH, 'auth.encryptionKeys': 'none' }), { message: /encrypted with the key/ });
});

test.serial("the will is refused without its user's right", async (t) => {
  await access.addRules([{ ...rule('owner', 'write mqtt devices/will'), effect: 'deny' }]);
  // A clean start ends the session, which makes its will due.
  await (await admin.mqtt({ ...SESSION, clean: true })).disconnect();
  t.is(await until(() => refused('will')), 1);
});

test.serial('the topic and the retained message still count against their user', async (t) => {
  await t.throwsAsync(owner.http('POST /topics', { name: 'another' }), { message: /may have 1 topics and has 1/ });
  const wire = await owner.mqtt(SESSION);
  t.is(await wire.publish('devices/state', 'off', { retain: true }), 0);
  wire.send(wire.message('devices/other', 'on', { retain: true }));
  const { reasonCode, properties } = await wire.next('puback');
  t.is(reasonCode, REASON.quotaExceeded);
  t.regex(properties?.reasonString ?? '', /may have 1 retained messages and has 1/);
});

test.serial('every object names its user once that user has lost its rights', async (t) => {
  await access.removeRules(RIGHTS);
  const { items } = await access.delegations();
  const expected = ['assigned', 'created'].flatMap((name) => [
    ...['delayed', 'exchange', 'group', 'mapping', 'queue'].map((type) => `${type} ${name} owner`),
    `queue ${name}-bound owner`,
  ]);
  t.deepEqual([...new Set(items.map(({ type, name, user }) => `${type} ${name} ${user}`))].sort(), expected.sort());
});

test.serial("the delayed messages wait without their user's rights", async (t) => {
  await access.removeRules(RIGHTS);
  const { scheduled } = (await admin.native()).admin();
  for (const topic of ['assigned', 'created']) {
    await access.setTopicMode(topic, 'read-write');
    // A day after the recording, the message is due without help.
    for (const { handle, deliverAt } of await scheduled.list({ topic }))
      if (deliverAt > Date.now()) await scheduled.reschedule(handle, { delayMs: 0 });
  }
  t.is(await until(() => refused('delayed'), { accept: (count) => count >= 2 }), 2);
  t.is((await scheduled.list()).length, 2);
});
