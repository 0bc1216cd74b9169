/** Floods of valid hellos, connections, fetch sessions, members and partitions. Each hits a limit and leaks nothing. */
import test from 'ava';
import { FETCH_SESSIONS_MAX, MIB, PARTITIONS_PER_REQUEST_MAX, WAIT_MS_MAX } from '../../src/model/limits.ts';
import { HELLO_KIND } from '../../src/protocols/native/calls/hello.ts';
import { LONG, sized } from '../long.ts';
import { type Answer, codeOf, type Fields, frame, HELLO, Hostile, partsOf } from './hostile.ts';
import { attacks, SMALL, type Target, targetOf } from './target.ts';

/** Connection limit for both shards together. */
const CONNECTIONS_MAX = 200;
const target = targetOf(test, ['--limits-connections', String(CONNECTIONS_MAX)]);

const FETCH: Fields = { session: 0, add: [], drop: [], bytesMin: 0, bytesMax: MIB, waitMs: 0 };

async function idOf(hostile: Hostile, name: string, partitions: number): Promise<number> {
  const made = await hostile.ask('createTopic', { name, partitions, settings: { engine: 'memory' } });
  return (made.fields.topic as { readonly id: number }).id;
}

const codesOf = (answers: readonly Answer[]): Record<string, number> => {
  const counts: Record<string, number> = {};
  for (const answer of answers) counts[codeOf(answer) || 'done'] = (counts[codeOf(answer) || 'done'] ?? 0) + 1;
  return counts;
};

test.serial(
  'every repeated hello is rejected',
  attacks(target, SMALL, async (t, { port }) => {
    const hostile = await Hostile.greeted(port);
    const count = sized(1_000, 100_000);
    const hello = frame(HELLO_KIND, 9, HELLO);
    for (let sent = 0; sent < count; sent += 100) {
      hostile.send(Buffer.concat(Array.from({ length: 100 }, () => hello)));
      await hostile.ask('node', {});
    }
    const again = hostile.answers.filter(({ correlation }) => correlation === 9);
    t.is(again.filter((answer) => codeOf(answer) === 'INVALID_REQUEST').length, count);
    await hostile.close();
  }),
);

test.serial(
  'short-lived connections leak nothing',
  attacks(target, SMALL, async (t, { port }) => {
    for (let opened = 0; opened < sized(250, 20_000); opened += 50) {
      const some = Array.from({ length: 50 }, async (_, number) => {
        const hostile = await Hostile.greeted(port, `client ${opened + number}`);
        if (number % 2 === 0) hostile.socket.resetAndDestroy();
        await hostile.close();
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
      Array.from({ length: sized(3, 20) * CONNECTIONS_MAX }, () => Hostile.silent(port).catch(() => null)),
    );
    const came = all.filter((one) => one !== null);
    // Wait for the rejections before writing: a write would trigger a reset, which can discard the error response.
    const unheard = (): number => came.filter((one) => one.answers.length === 0 && !one.ended).length;
    while (unheard() > CONNECTIONS_MAX) await new Promise((resolve) => setTimeout(resolve, 10));
    const refused = came.map(async (one) => {
      one.send(frame(HELLO_KIND, 1, HELLO));
      while (one.answers.length === 0 && !one.ended) await new Promise((resolve) => setTimeout(resolve, 10));
      return codeOf(one.answers[0]);
    });
    const codes = await Promise.all(refused);
    const taken = came.filter((one) => one.answers[0]?.kind === 0x80).length;
    t.true(taken > 0 && taken <= CONNECTIONS_MAX, `${taken} were accepted`);
    const told = codes.filter((code) => code === 'OVERLOADED').length;
    t.true(told >= (came.length - taken) / 2, `${told} of ${came.length - taken} received the error`);
    await Promise.all(came.filter((one) => one.answers[0]?.kind !== 0x80).map((one) => one.closed));
    await Promise.all(came.map((one) => one.close()));
  }),
);

test.serial(
  'requests over the in-flight limit are back-pressured, and each gets a response',
  attacks(target, { peakMib: 96, leftMib: 96 }, async (t, { port, honest }) => {
    const hostile = await Hostile.greeted(port);
    const topic = await idOf(hostile, 'waited', 1);
    const add = [{ topic, partition: 0, offset: 0, bytesMax: 1 }];
    const count = sized(750, 30_000);
    const wait = { ...FETCH, add, bytesMin: 1, waitMs: WAIT_MS_MAX };
    for (let session = 0; session < FETCH_SESSIONS_MAX; session++) hostile.shout('fetch', wait);
    for (let sent = 0; sent < count; sent++) hostile.shout('describeTopic', { name: 'waited' });
    await honest.advance(10);
    t.is(codeOf(await hostile.ask('deleteTopic', { name: 'waited' })), '');
    while (hostile.answers.length < count + FETCH_SESSIONS_MAX + 3) await honest.advance(1);
    await hostile.close();
  }),
);

test.serial(
  'excessive wait times are rejected, and pending waits end with their connection',
  attacks(target, SMALL, async (t, { port }) => {
    const hostile = await Hostile.greeted(port);
    for (const waitMs of [WAIT_MS_MAX + 1, 2 ** 31, Number.MAX_SAFE_INTEGER, -1, 1e300, '1']) {
      t.is(codeOf(await hostile.ask('fetch', { ...FETCH, waitMs })), 'INVALID_REQUEST', `fetch ${waitMs}`);
      const beat = { group: 'g', member: 'm', epoch: 0, topics: [], waitMs };
      t.is(codeOf(await hostile.ask('heartbeat', beat)), 'INVALID_REQUEST', `heartbeat ${waitMs}`);
    }
    for (const timeoutMs of [0, -1, 60_001, 2 ** 40])
      t.is(codeOf(await hostile.ask('produce', { acks: 'all', timeoutMs, parts: [] })), 'INVALID_REQUEST');
    for (let wait = 0; wait < FETCH_SESSIONS_MAX; wait++)
      hostile.shout('fetch', { ...FETCH, bytesMin: 1, waitMs: WAIT_MS_MAX });
    await hostile.ask('node', {});
    await hostile.close();
  }),
);

test.serial(
  'fetch sessions are limited, and at most two fetches wait per session',
  attacks(target, SMALL, async (t, { port }) => {
    const hostile = await Hostile.greeted(port);
    const opened: Answer[] = [];
    for (let number = 0; number < 1_000; number++) opened.push(await hostile.ask('fetch', FETCH));
    t.deepEqual(codesOf(opened), { done: FETCH_SESSIONS_MAX, TOO_MANY_REQUESTS: 1_000 - FETCH_SESSIONS_MAX });
    const wait = { ...FETCH, session: 1, bytesMin: 1, waitMs: WAIT_MS_MAX };
    for (let number = 0; number < 200; number++) hostile.shout('fetch', wait);
    await hostile.ask('node', {});
    const answered = hostile.answers.length - 1_001;
    t.true(answered >= 199, `${answered} of 200 fetches were completed or rejected`);
    await hostile.close();
  }),
);

test.serial(
  'repeatedly adding and dropping session partitions leaks nothing',
  attacks(target, { peakMib: 128, leftMib: 128 }, async (t, { port }) => {
    const hostile = await Hostile.greeted(port);
    const partitions = 200;
    const topic = await idOf(hostile, 'watched', partitions);
    const places = Array.from({ length: partitions }, (_, partition) => ({ topic, partition }));
    const add = places.map((place) => ({ ...place, offset: 0, bytesMax: 1 }));
    t.is(codeOf(await hostile.ask('fetch', { ...FETCH, add })), '');
    const rounds = sized(25, 3_000);
    const change = { ...FETCH, session: 1, add, drop: places, bytesMin: 1, waitMs: WAIT_MS_MAX };
    const codes: Record<string, number> = {};
    for (let round = 0; round < rounds; round++) {
      hostile.shout('fetch', change);
      const code = codeOf(await hostile.ask('fetch', { ...FETCH, session: 1, add, drop: places }));
      codes[code || 'done'] = (codes[code || 'done'] ?? 0) + 1;
    }
    t.true((codes.done ?? 0) > rounds / 2, JSON.stringify(codes));
    t.is(codeOf(await hostile.ask('deleteTopic', { name: 'watched' })), '');
    await hostile.close();
  }),
);

test.serial(
  'the cost of a request for unknown partitions is linear in its size',
  attacks(target, { peakMib: 96, leftMib: 96 }, async (t, on) => {
    const hostile = await Hostile.greeted(on.port);
    const cost = async (places: number, times: number): Promise<number> => {
      const add = Array.from({ length: places }, (_, partition) => ({ topic: 1, partition, offset: 0, bytesMax: 1 }));
      const before = on.cpuTicks();
      for (let time = 0; time < times; time++) {
        const answer = await hostile.ask('fetch', { ...FETCH, add });
        t.is(partsOf(answer).length, places);
        await hostile.ask('fetch', { ...FETCH, session: answer.fields.session, close: true });
      }
      return on.cpuTicks() - before;
    };
    await cost(1_000, 10);
    const few = await cost(500, sized(20, 600));
    const many = await cost(PARTITIONS_PER_REQUEST_MAX, sized(1, 30));
    t.log(`CPU ticks for the same partitions: ${few} in small requests, ${many} in large ones`);
    if (LONG) t.true(many <= 4 * few + 30);
    const over = Array.from({ length: PARTITIONS_PER_REQUEST_MAX + 1 }, () => ({ topic: 1, partition: 0, at: 'end' }));
    t.is(codeOf(await hostile.ask('offsets', { parts: over })), 'INVALID_REQUEST');
    await hostile.close();
  }),
);

/** Joins members to one group, 100 at a time. */
async function joinAll(on: Target, members: number): Promise<Answer[]> {
  const hostile = await Hostile.greeted(on.port);
  const answers: Answer[] = [];
  for (let joined = 0; joined < members; joined += 100) {
    const some = Array.from({ length: 100 }, (_, number) => {
      const member = `member ${joined + number}`;
      return hostile.ask('heartbeat', {
        group: 'crowd',
        member,
        epoch: 0,
        topics: ['honest'],
        sessionMs: 1_000,
        waitMs: 0,
      });
    });
    answers.push(...(await Promise.all(some)));
  }
  await hostile.close();
  return answers;
}

test.serial(
  'abandoned members expire, after which the group can be deleted',
  attacks(target, { peakMib: 96, leftMib: 96 }, async (t, on) => {
    const members = sized(200, 5_000);
    t.deepEqual(codesOf(await joinAll(on, members)), { done: members });
    const hostile = await Hostile.greeted(on.port);
    let code = 'GROUP_NOT_EMPTY';
    for (let look = 0; look < 100 && code === 'GROUP_NOT_EMPTY'; look++) {
      code = codeOf(await hostile.ask('deleteGroup', { group: 'crowd' }));
      await on.honest.advance(10);
    }
    t.regex(code, /^(UNKNOWN_GROUP)?$/);
    await hostile.close();
  }),
);

test.serial(
  'heartbeats from unknown members change nothing, whatever their epoch',
  attacks(target, SMALL, async (t, { port }) => {
    const hostile = await Hostile.greeted(port);
    const owned = Array.from({ length: 1_000 }, (_, topic) => ({ topic, partitions: [0, 1, 2, 9_999] }));
    for (const epoch of [-2, -1, 1, 2 ** 31, Number.MAX_SAFE_INTEGER]) {
      const beat = { group: 'nobody', member: 'm', epoch, waitMs: WAIT_MS_MAX };
      t.regex(codeOf(await hostile.ask('heartbeat', beat)), /^(UNKNOWN_(MEMBER|GROUP))?$/, `epoch ${epoch}`);
      t.regex(codeOf(await hostile.ask('heartbeat', { ...beat, owned })), /^(UNKNOWN_(MEMBER|GROUP))?$/);
    }
    for (const epoch of [-3, 0.5, 2 ** 53])
      t.is(codeOf(await hostile.ask('heartbeat', { group: 'g', member: 'm', epoch, waitMs: 0 })), 'INVALID_REQUEST');
    await hostile.close();
  }),
);
