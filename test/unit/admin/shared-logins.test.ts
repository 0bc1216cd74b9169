/** The store of the portal's logins: its limits, its writes, and outages of the metadata. */
import { setTimeout as sleep } from 'node:timers/promises';
import test, { type ExecutionContext } from 'ava';
import type { Broker } from '../../../src/admin/broker.ts';
import { LOGINS_CHARS_MAX, LOGINS_MAX, SharedLogins, surplusOf } from '../../../src/admin/shared-logins.ts';
import { Documents, type DocumentWrite } from '../../../src/model/metadata/documents.ts';
import { until } from '../../support/until.ts';

const loginOf = (user: string) => ({ user, expiresAt: Date.now() + 600_000 });

/** Two nodes with the same metadata. */
function twoNodes(t: ExecutionContext) {
  const documents = new Documents();
  const state = { writes: 0, outage: '' as '' | 'refuses' | 'loses responses', lags: false };
  const broker = {
    settings: { 'oidc.issuer': '' },
    host: { logger: { warn: t.log } },
    async writeDocuments(namespace: string, writes: DocumentWrite[]) {
      const { outage } = state;
      const decided = documents.decide(namespace, writes);
      if (!decided.ok || outage === 'refuses') throw new Error('refused');
      documents.apply(decided.value);
      state.writes++;
      if (outage) throw new Error('timed out');
      return decided.value.version;
    },
    async ask(_: string, { knownVersion, waitMs }: { knownVersion: number; waitMs: number }) {
      if (waitMs > 0) await sleep(1);
      const version = state.lags && waitMs === 0 ? knownVersion : documents.version('logins');
      const changes = documents.changesSince('logins', knownVersion);
      return { version, documents: changes?.written ?? documents.list('logins'), deleted: changes?.deleted };
    },
  } as unknown as Broker;
  const stopping = new AbortController();
  const keepAlive = setInterval(() => {}, 1_000);
  t.teardown(() => {
    stopping.abort();
    clearInterval(keepAlive);
  });
  const [a, b] = [new SharedLogins(broker, stopping.signal), new SharedLogins(broker, stopping.signal)];
  return { a, b, documents, state };
}

test('expired logins make room first, and then the oldest of the user who has the most', (t) => {
  const stored = (count: number, userOf = (version: number): string => (version === 0 ? 'calm' : 'busy')) =>
    Array.from({ length: count }, (_, version) => {
      const login = { user: userOf(version), expiresAt: version === 5 ? 1 : 9 };
      const json = JSON.stringify(login).padEnd(login.user === 'large' ? LOGINS_CHARS_MAX / 4 : 0);
      return { key: String(version), version, json };
    }).reverse();
  t.deepEqual(surplusOf(stored(LOGINS_MAX), 0), []);
  t.deepEqual(surplusOf(stored(LOGINS_MAX + 1), 1), ['5']);
  t.deepEqual(surplusOf(stored(LOGINS_MAX + 2), 0), ['1', '2']);
  const fewLarge = stored(104, (version) => (version < 100 ? 'small' : 'large'));
  t.deepEqual(surplusOf(fewLarge, 0), ['100']);
});

test('a login is stored without its token, is awaited by a node that lags, and keeps its kind', async (t) => {
  const { a, b, documents, state } = twoNodes(t);
  const login = loginOf('ann');
  const token = await a.add('login', login);
  t.false(JSON.stringify(documents.list('logins')).includes(token.slice(-20)));
  state.lags = true;
  t.deepEqual(await b.find(token), login);
  t.is(await b.find(token.replace('login.', 'sso.')), undefined);
  t.is(state.writes, 1);
});

test("a flood of one user's logins takes few writes, and ends only that user's logins", async (t) => {
  const { a, b, state } = twoNodes(t);
  const [calm, oldest] = [await b.add('login', loginOf('calm')), await b.add('login', loginOf('busy'))];
  const flood = await Promise.all(Array.from({ length: LOGINS_MAX - 1 }, () => a.add('login', loginOf('busy'))));
  t.true(state.writes < 10);
  t.like(await a.find(calm), { user: 'calm' });
  t.like(await b.find(flood.at(-1) as string), { user: 'busy' });
  t.is(await b.find(oldest), undefined);
});

test('during an outage, logins and logouts count on their node, and afterwards on all', async (t) => {
  const { a, b, state } = twoNodes(t);
  const earlier = await a.add('login', loginOf('ann'));
  state.outage = 'refuses';
  const [token] = await Promise.all([
    a.add('login', loginOf('bob')),
    t.throwsAsync(a.delete(earlier), { message: /only on this node/ }),
  ]);
  const usersAt = (node: SharedLogins) =>
    Promise.all([earlier, token].map(async (one) => (await node.find(one))?.user));
  t.deepEqual(await usersAt(a), [undefined, 'bob']);
  t.deepEqual(await usersAt(b), ['ann', undefined]);
  state.outage = '';
  await until(() => b.find(token));
  t.deepEqual(await usersAt(b), [undefined, 'bob']);
});

test('a write whose response was lost is not repeated after a logout elsewhere', async (t) => {
  const { a, b, documents, state } = twoNodes(t);
  state.outage = 'loses responses';
  const adding = a.add('login', loginOf('ann'));
  const { key } = await until(() => documents.list('logins')[0]);
  documents.apply({ type: 'documents', namespace: 'logins', version: 2, written: [], deleted: [key] });
  state.outage = '';
  const token = await adding;
  t.deepEqual([await a.find(token), await b.find(token), state.writes], [undefined, undefined, 1]);
});
