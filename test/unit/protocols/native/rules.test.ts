/** What follows from the record of a call: its audit entry, its retries and its wait for the metadata. */
import test from 'ava';
import fc from 'fast-check';
import { effectOf, isAudited, needsMetadata, type Request, retryOf } from '../../../../src/requests/request.ts';
import { anyRequest } from '../../../support/protocols/native/values.ts';

const requests = Object.values(anyRequest).flatMap((values) =>
  fc.sample(values as fc.Arbitrary<Request>, { seed: 1, numRuns: 40 }),
);
const isDryRun = (request: Request): boolean => /"(validateOnly|dryRun)\\?":true/.test(JSON.stringify(request));
const callsOf = (isWanted: (request: Request) => boolean): string[] =>
  [...new Set(requests.filter(isWanted).map(({ call }) => call))].sort();

test('no read is audited', (t) => {
  t.deepEqual(
    callsOf((request) => effectOf(request) === 'read' && isAudited(request)),
    [],
  );
});

test('the client retries every read that has no session or run of its own', (t) => {
  const unretried = callsOf((request) => effectOf(request) === 'read' && retryOf(request) !== 'safe');
  t.deepEqual(unretried, ['awaitJobs', 'connectors', 'fetch', 'mirror']);
  t.is(retryOf({ call: 'connectors', action: 'list', name: '' }), 'safe');
});

test('a starting node decides no destructive request without its metadata', (t) => {
  t.deepEqual(
    callsOf((request) => effectOf(request) === 'destroy' && !needsMetadata(request)),
    ['changeCluster'],
  );
});

test('destructive requests are audited, except where applications or the coordinator take over', (t) => {
  const isEmpty = (request: Request): boolean => request.call === 'removeMessages' && request.positions.length === 0;
  const destroys = (request: Request): boolean =>
    effectOf(request) === 'destroy' && !isDryRun(request) && !isEmpty(request);
  t.deepEqual(
    callsOf((request) => destroys(request) && !isAudited(request)),
    ['amqp', 'cancelScheduled', 'removeRepeat'],
  );
});

test("the dry run of one action does not hide a connector's other changes from the audit log", (t) => {
  const request = { call: 'connectors', name: 'shop', setAside: { dryRun: true } } as const;
  t.deepEqual(
    [isAudited({ ...request, action: 'setAside' }), isAudited({ ...request, action: 'pause' })],
    [false, true],
  );
});
