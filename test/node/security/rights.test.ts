/** Every Kafka API and native call needs a login, is denied without each of its rights, and is allowed with them. */
import { once } from 'node:events';
import { connect } from 'node:tls';
import test, { type ExecutionContext } from 'ava';
import { issue } from '../../../runtime/net/certificates.ts';
import { FrameAssembler } from '../../../src/client/network/assembler.ts';
import { measureResponse, readResponse, writeHello, writeRequest } from '../../../src/client/network/wire.ts';
import { SUPPORTED } from '../../../src/protocols/kafka/serve/index.ts';
import { calls } from '../../../src/protocols/native/calls.ts';
import type { Request } from '../../../src/requests/request.ts';
import { Wire } from '../../support/kafka/wire.ts';
import { rule, secureNode, weaker } from '../../support/secure-node.ts';
import { KAFKA_ROWS, LOGIN_REQUESTS, nativeRows, type Row } from '../../support/security/rights-tables.ts';

const DENIED = /rrorCode":(29|30|31|53)\b|_DENIED"/;
const secure = await secureNode();
await secure.addUser('app');
const certificate = issue('app', secure.authority);
const NATIVE_ROWS = nativeRows((await secure.admin.admin().createTopic('t')).id);
const services = new Map(SUPPORTED.map((service) => [service.call.name, service]));

async function sendKafka(user: string | null, name: string, [, request, options]: Row): Promise<string> {
  const service = services.get(name);
  if (service === undefined) throw new Error(`${name} is not served`);
  const wire = await (user === null ? Wire.connect(secure.kafkaPort) : secure.kafkaAs(user));
  const response = await wire.request(service.call as never, options?.version ?? service.versions[1], request as never);
  wire.end();
  return JSON.stringify(response);
}

async function sendNative(identity: object, call: string, [, request]: Row): Promise<string> {
  const socket = connect({ ...secure.node.native, ...secure.tls, ...identity }).setNoDelay();
  socket.write(Buffer.concat(writeHello('rights')));
  await once(socket, 'data');
  socket.write(Buffer.concat(writeRequest(1, { call, ...request } as Request)));
  const assembler = new FrameAssembler(measureResponse);
  for await (const chunk of socket) {
    const frames = assembler.push(chunk);
    if (frames.ok && frames.value[0]) return JSON.stringify(readResponse(frames.value[0]));
  }
  return 'null';
}

async function checkRights(t: ExecutionContext, [text, , options]: Row, send: () => Promise<string>): Promise<void> {
  const rights = text.split(', ').filter(Boolean);
  for (const missing of [...rights, undefined]) {
    const rules = rights
      .flatMap((right) => (right === missing ? weaker(right) : [right]))
      .map((right) => rule('app', right));
    await secure.access.addRules(rules);
    const response = await send().finally(() => secure.access.removeRules(rules));
    const denied = options?.lists ? !response.includes(`"${options.lists}"`) : DENIED.test(response);
    t.not(response, 'null');
    t.is(denied, missing !== undefined, `without ${missing}: ${response.slice(0, 400)}`);
  }
}

test.before(async () => {
  for (const groupId of ['g', 'emptied'])
    await sendKafka('admin', 'OffsetCommit', [
      '',
      { groupId, topics: [{ name: 't', partitions: [{}] }] },
      { version: 9 },
    ]);
  await sendKafka('admin', 'InitProducerId', ['', { transactionalId: 'x', transactionTimeoutMs: 60_000 }]);
});

test('every Kafka API and native call has a row in rights-tables.ts', (t) => {
  const rows = { ...KAFKA_ROWS, ...NATIVE_ROWS };
  t.deepEqual(
    [...services.keys(), ...Object.keys(calls)].filter((name) => !rows[name]?.length && !LOGIN_REQUESTS.includes(name)),
    [],
  );
});

for (const [name, rows] of Object.entries(KAFKA_ROWS))
  test.serial(`Kafka ${name} needs its rights`, async (t) => {
    for (const row of rows) {
      t.is(await sendKafka(null, name, row), 'null');
      await checkRights(t, row, () => sendKafka('app', name, row));
    }
  });

for (const [call, rows] of Object.entries(NATIVE_ROWS))
  test.serial(`native ${call} needs its rights`, async (t) => {
    for (const row of rows) {
      t.regex(await sendNative({}, call, row), /AUTHENTICATION_REQUIRED/);
      await checkRights(t, row, () => sendNative(certificate, call, row));
    }
  });

test.after.always(() => secure.stop());
