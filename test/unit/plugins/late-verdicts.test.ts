/** A retry gets the verdicts on a request that has timed out. */
import test from 'ava';
import { BROKER_ORIGIN } from '../../../src/model/components/plugins.ts';
import { LateVerdicts } from '../../../src/plugins/worker/late-verdicts.ts';

/** Times are in seconds, and a request times out after 30. */
function setUp(bytesMax = 1e6) {
  let now = 0;
  const late = new LateVerdicts<string>(bytesMax, () => now * 1_000);
  const callOf = (sentAt: number, user = 'ann') =>
    ({
      independent: false,
      timeoutMs: 30_000,
      expiresAt: (sentAt + 30) * 1_000,
      origins: [[0, { ...BROKER_ORIGIN, user }]],
    }) as const;
  const finish = (batch: string, sentAt: number, at: number): void => {
    now = at;
    late.keep(callOf(sentAt), () => ({ fingerprint: batch, verdicts: batch, bytes: 10_000 }));
  };
  return {
    finish,
    find: (batch: string, sentAt: number, user?: string) => late.find(callOf(sentAt, user), () => batch),
  };
}

test('a retry gets the verdicts on all slow batches of its request, but only if that has timed out', (t) => {
  const { finish, find } = setUp();
  finish('quick', 0, 1);
  finish('slow', 0, 20);
  t.is(find('slow', 30), undefined);
  finish('late', 0, 40);
  t.deepEqual(
    ['quick', 'slow', 'late'].map((batch) => find(batch, 30)),
    [undefined, 'slow', 'late'],
  );
});

test('an equal batch is no retry if it comes early, from another client, or after a success', (t) => {
  const { finish, find } = setUp();
  finish('stored', 0, 20);
  finish('late', 10, 50);
  t.deepEqual([find('late', 15), find('late', 40, 'bob'), find('stored', 40)], [undefined, undefined, undefined]);
});

test('the kept verdicts are bounded', (t) => {
  const { finish, find } = setUp(5_000);
  for (const batch of 'ab') finish(batch, 0, 40);
  t.deepEqual([find('a', 30), find('b', 30)], ['a', undefined]);
});
