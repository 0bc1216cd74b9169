/** Floods of valid hellos, connections, fetch sessions, members and partitions. Each hits a limit and leaks nothing. */
import test from 'ava';
import { FETCH_SESSIONS_MAX, MIB, PARTITIONS_PER_REQUEST_MAX, WAIT_MS_MAX } from '../../../src/model/limits.ts';
import { HELLO_KIND } from '../../../src/protocols/native/hello.ts';
import {
  codeOf,
  type Fields,
  frame,
  HELLO,
  partsOf,
  RawClient,
  type RawResponse,
} from '../../support/attacks/raw-client.ts';
import { attacks, SMALL, type Target, targetOf } from '../../support/attacks/target.ts';
import { LONG, sized } from '../../support/long.ts';

/** Connection limit for both shards together. */
const CONNECTIONS_MAX = 200;
const target = targetOf(test, ['--limits-connections', String(CONNECTIONS_MAX)]);

const FETCH: Fields = { session: 0, add: [], drop: [], bytesMin: 0, bytesMax: MIB, waitMs: 0 };

async function idOf(client: RawClient, name: string, partitions: number): Promise<number> {
  const made = await client.request('createTopic', { name, partitions, settings: { engine: 'memory' } });
  return (made.fields.topic as { readonly id: number }).id;
}

const codesOf = (responses: readonly RawResponse[]): Record<string, number> => {
  const counts: Record<string, number> = {};
  for (const response of responses) counts[codeOf(response) || 'done'] = (counts[codeOf(response) || 'done'] ?? 0) + 1;
  return counts;
};

test.serial(
  'every repeated hello is rejected',
  attacks(target, SMALL, async (t, { port }) => {
    const client = await RawClient.greeted(port);
    const count = sized(1_000, 100_000);
    const hello = frame(HELLO_KIND, 9, HELLO);
    for (let sent = 0; sent < count; sent += 100) {
      client.send(Buffer.concat(Array.from({ length: 100 }, () => hello)));
      await client.request('node', {});
    }
    const again = client.responses.filter(({ correlation }) => correlation === 9);
    t.is(again.filter((response) => codeOf(response) === 'INVALID_REQUEST').length, count);
    await client.close();
  }),
);

test.serial(
  'short-lived connections leak nothing',
  attacks(target, SMALL, async (t, { port }) => {
    for (let opened = 0; opened < sized(250, 20_000); opened += 50) {
      const some = Array.from({ length: 50 }, async (_, number) => {
        const client = await RawClient.greeted(port, `client ${opened + number}`);
        if (number % 2 === 0) client.socket.resetAndDestroy();
        await client.close();
      });
      await Promise.all(some);
    }
    t.pass();
  }),
);

test.serial(
  'connections over the limit get OVERLOADED while existing ones keep working',
  attacks(target, SMALL, async (t, { port }) => {
    const all = await Promise.all(
      Array.from({ length: sized(3, 20) * CONNECTIONS_MAX }, () => RawClient.silent(port).catch(() => null)),
    );
    const came = all.filter((one) => one !== null);
    // Wait for the rejections before writing: a write would trigger a reset, which can discard the error response.
    const unheard = (): number => came.filter((one) => one.responses.length === 0 && !one.ended).length;
    while (unheard() > CONNECTIONS_MAX) await new Promise((resolve) => setTimeout(resolve, 10));
    const refused = came.map(async (one) => {
      one.send(frame(HELLO_KIND, 1, HELLO));
      while (one.responses.length === 0 && !one.ended) await new Promise((resolve) => setTimeout(resolve, 10));
      return codeOf(one.responses[0]);
    });
    const codes = await Promise.all(refused);
    const taken = came.filter((one) => one.responses[0]?.kind === 0x80).length;
    t.true(taken > 0 && taken <= CONNECTIONS_MAX, `${taken} were accepted`);
    const reported = codes.filter((code) => code === 'OVERLOADED').length;
    t.true(reported >= (came.length - taken) / 2, `${reported} of ${came.length - taken} received the error`);
    await Promise.all(came.filter((one) => one.responses[0]?.kind !== 0x80).map((one) => one.closed));
    await Promise.all(came.map((one) => one.close()));
  }),
);

test.serial(
  'requests over the in-flight limit are back-pressured, and each gets a response',
  attacks(target, { peakMib: 96, leftMib: 96 }, async (t, { port, canary }) => {
    const client = await RawClient.greeted(port);
    const topic = await idOf(client, 'waited', 1);
    const add = [{ topic, partition: 0, offset: 0, bytesMax: 1 }];
    const count = sized(750, 30_000);
    const wait = { ...FETCH, add, bytesMin: 1, waitMs: WAIT_MS_MAX };
    for (let session = 0; session < FETCH_SESSIONS_MAX; session++) client.sendRequest('fetch', wait);
    for (let sent = 0; sent < count; sent++) client.sendRequest('describeTopic', { name: 'waited' });
    await canary.advance(10);
    t.is(codeOf(await client.request('deleteTopic', { name: 'waited' })), '');
    while (client.responses.length < count + FETCH_SESSIONS_MAX + 3) await canary.advance(1);
    await client.close();
  }),
);

test.serial(
  'excessive wait times are rejected, and pending waits end with their connection',
  attacks(target, SMALL, async (t, { port }) => {
    const client = await RawClient.greeted(port);
    for (const waitMs of [WAIT_MS_MAX + 1, 2 ** 31, Number.MAX_SAFE_INTEGER, -1, 1e300, '1']) {
      t.is(codeOf(await client.request('fetch', { ...FETCH, waitMs })), 'INVALID_REQUEST', `fetch ${waitMs}`);
      const heartbeat = { group: 'g', member: 'm', epoch: 0, topics: [], waitMs };
      t.is(codeOf(await client.request('heartbeat', heartbeat)), 'INVALID_REQUEST', `heartbeat ${waitMs}`);
    }
    for (const timeoutMs of [0, -1, 60_001, 2 ** 40])
      t.is(codeOf(await client.request('produce', { acks: 'all', timeoutMs, parts: [] })), 'INVALID_REQUEST');
    for (let wait = 0; wait < FETCH_SESSIONS_MAX; wait++)
      client.sendRequest('fetch', { ...FETCH, bytesMin: 1, waitMs: WAIT_MS_MAX });
    await client.request('node', {});
    await client.close();
  }),
);

test.serial(
  'fetch sessions are limited, and at most two fetches wait per session',
  attacks(target, SMALL, async (t, { port }) => {
    const client = await RawClient.greeted(port);
    const opened: RawResponse[] = [];
    for (let number = 0; number < 1_000; number++) opened.push(await client.request('fetch', FETCH));
    t.deepEqual(codesOf(opened), { done: FETCH_SESSIONS_MAX, TOO_MANY_REQUESTS: 1_000 - FETCH_SESSIONS_MAX });
    const wait = { ...FETCH, session: 1, bytesMin: 1, waitMs: WAIT_MS_MAX };
    for (let number = 0; number < 200; number++) client.sendRequest('fetch', wait);
    await client.request('node', {});
    const answered = client.responses.length - 1_001;
    t.true(answered >= 199, `${answered} of 200 fetches were completed or rejected`);
    await client.close();
  }),
);

test.serial(
  'repeatedly adding and dropping session partitions leaks nothing',
  attacks(target, { peakMib: 128, leftMib: 128 }, async (t, { port }) => {
    const client = await RawClient.greeted(port);
    const partitions = 200;
    const topic = await idOf(client, 'watched', partitions);
    const places = Array.from({ length: partitions }, (_, partition) => ({ topic, partition }));
    const add = places.map((place) => ({ ...place, offset: 0, bytesMax: 1 }));
    t.is(codeOf(await client.request('fetch', { ...FETCH, add })), '');
    const rounds = sized(25, 3_000);
    const change = { ...FETCH, session: 1, add, drop: places, bytesMin: 1, waitMs: WAIT_MS_MAX };
    const codes: Record<string, number> = {};
    for (let round = 0; round < rounds; round++) {
      client.sendRequest('fetch', change);
      const code = codeOf(await client.request('fetch', { ...FETCH, session: 1, add, drop: places }));
      codes[code || 'done'] = (codes[code || 'done'] ?? 0) + 1;
    }
    t.true((codes.done ?? 0) > rounds / 2, JSON.stringify(codes));
    t.is(codeOf(await client.request('deleteTopic', { name: 'watched' })), '');
    await client.close();
  }),
);

test.serial(
  'the cost of a request for unknown partitions is linear in its size',
  attacks(target, { peakMib: 96, leftMib: 96 }, async (t, on) => {
    const client = await RawClient.greeted(on.port);
    const cost = async (places: number, times: number): Promise<number> => {
      const add = Array.from({ length: places }, (_, partition) => ({ topic: 1, partition, offset: 0, bytesMax: 1 }));
      const before = on.cpuTicks();
      for (let time = 0; time < times; time++) {
        const response = await client.request('fetch', { ...FETCH, add });
        t.is(partsOf(response).length, places);
        await client.request('fetch', { ...FETCH, session: response.fields.session, close: true });
      }
      return on.cpuTicks() - before;
    };
    await cost(1_000, 10);
    const few = await cost(500, sized(20, 600));
    const many = await cost(PARTITIONS_PER_REQUEST_MAX, sized(1, 30));
    t.log(`CPU ticks for the same partitions: ${few} in small requests, ${many} in large ones`);
    if (LONG) t.true(many <= 4 * few + 30);
    const over = Array.from({ length: PARTITIONS_PER_REQUEST_MAX + 1 }, () => ({ topic: 1, partition: 0, at: 'end' }));
    t.is(codeOf(await client.request('offsets', { parts: over })), 'INVALID_REQUEST');
    await client.close();
  }),
);

/** Joins members to one group, 100 at a time. */
async function joinAll(on: Target, members: number): Promise<RawResponse[]> {
  const client = await RawClient.greeted(on.port);
  const responses: RawResponse[] = [];
  for (let joined = 0; joined < members; joined += 100) {
    const some = Array.from({ length: 100 }, (_, number) => {
      const member = `member ${joined + number}`;
      return client.request('heartbeat', {
        group: 'crowd',
        member,
        epoch: 0,
        topics: ['honest'],
        sessionMs: 1_000,
        waitMs: 0,
      });
    });
    responses.push(...(await Promise.all(some)));
  }
  await client.close();
  return responses;
}

test.serial(
  'abandoned members expire, after which the group can be deleted',
  attacks(target, { peakMib: 96, leftMib: 96 }, async (t, on) => {
    const members = sized(200, 5_000);
    t.deepEqual(codesOf(await joinAll(on, members)), { done: members });
    const client = await RawClient.greeted(on.port);
    let code = 'GROUP_NOT_EMPTY';
    for (let look = 0; look < 100 && code === 'GROUP_NOT_EMPTY'; look++) {
      code = codeOf(await client.request('deleteGroup', { group: 'crowd' }));
      await on.canary.advance(10);
    }
    t.regex(code, /^(UNKNOWN_GROUP)?$/);
    await client.close();
  }),
);

test.serial(
  'heartbeats from unknown members change nothing, whatever their epoch',
  attacks(target, SMALL, async (t, { port }) => {
    const client = await RawClient.greeted(port);
    const owned = Array.from({ length: 1_000 }, (_, topic) => ({ topic, partitions: [0, 1, 2, 9_999] }));
    for (const epoch of [-2, -1, 1, 2 ** 31, Number.MAX_SAFE_INTEGER]) {
      const heartbeat = { group: 'nobody', member: 'm', epoch, waitMs: WAIT_MS_MAX };
      t.regex(codeOf(await client.request('heartbeat', heartbeat)), /^(UNKNOWN_(MEMBER|GROUP))?$/, `epoch ${epoch}`);
      t.regex(codeOf(await client.request('heartbeat', { ...heartbeat, owned })), /^(UNKNOWN_(MEMBER|GROUP))?$/);
    }
    for (const epoch of [-3, 0.5, 2 ** 53])
      t.is(codeOf(await client.request('heartbeat', { group: 'g', member: 'm', epoch, waitMs: 0 })), 'INVALID_REQUEST');
    await client.close();
  }),
);
