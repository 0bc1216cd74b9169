/** Records the data folder that recorded-users.test.ts reads: `node test/support/compatibility/recording/record-users.ts`. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { NEVER_EXPIRES } from '../../../../src/protocols/mqtt/packets.ts';
import { willOf } from '../../mqtt-wire.ts';
import { SIGNING_KEY, type User } from '../../security/model/user.ts';
import { archiveFolder, forgetHost } from '../fixtures.ts';
import { AUTH, open, RIGHTS, SESSION, USERS_ARCHIVE } from '../recorded-users.ts';

async function createObjects(user: User, name: string): Promise<void> {
  await user.http('POST /topics', { name, settings: { mqttPrefix: name } });
  await user.http('POST /queues', { name, topics: [name] });
  await (await user.mqtt()).publish(`$delayed/86400/${name}/later`, 'text');
  const channel = await user.channel();
  await channel.assertExchange(name, 'direct', { alternateExchange: 'amq.fanout' });
  await channel.assertQueue(name, { deadLetterExchange: 'amq.direct' });
  await channel.assertQueue(`${name}-bound`);
  await channel.bindQueue(`${name}-bound`, 'amq.topic', '#');
}

const data = mkdtempSync(join(tmpdir(), 'callboard-'));
const insecure = await open(data, {});
await createObjects(insecure.owner, 'assigned');
await insecure.stop();

const { admin, owner, stop } = await open(data, AUTH);
const client = await admin.native();
const access = client.access();
await access.addUser('owner', { signingKey: SIGNING_KEY });
await access.addRules(RIGHTS);
await access.assign('owner');
await createObjects(owner, 'created');
const device = await owner.mqtt({ ...SESSION, will: willOf('devices/will', NEVER_EXPIRES) });
await device.publish('devices/state', 'on', { retain: true });
await device.subscribe('devices/state');
await device.take();
// Nothing may expire or become due, however old the recording is.
for (const { name } of await client.admin().listTopics())
  await client.admin().alterTopic(name, { settings: { retentionMs: -1 } });
for (const topic of ['assigned', 'created']) await access.setTopicMode(topic, 'read-only');
await stop();
forgetHost(data);
archiveFolder(data, USERS_ARCHIVE);
rmSync(data, { recursive: true });
