/** What follows from the record of a call: its audit entry, its retries and its wait for the metadata. */
import test from 'ava';
import fc from 'fast-check';
import { NO_IMPACT } from '../../../../src/model/operations/impact.ts';
import { auditEventOf } from '../../../../src/requests/audit-event.ts';
import {
  effectOf,
  isAudited,
  needsMetadata,
  type Reply,
  type Request,
  retryOf,
} from '../../../../src/requests/request.ts';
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

test('destructive requests are audited, except where the coordinator takes over', (t) => {
  const isEmpty = (request: Request): boolean => request.call === 'removeMessages' && request.positions.length === 0;
  const destroys = (request: Request): boolean =>
    effectOf(request) === 'destroy' && !isDryRun(request) && !isEmpty(request);
  t.deepEqual(
    callsOf((request) => destroys(request) && !isAudited(request)),
    ['amqp'],
  );
});

test("the dry run of one action does not hide a connector's other changes from the audit log", (t) => {
  const request = { call: 'connectors', name: 'shop', setAside: { dryRun: true } } as const;
  t.deepEqual(
    [isAudited({ ...request, action: 'setAside' }), isAudited({ ...request, action: 'pause' })],
    [false, true],
  );
});

const NAMES = { now: 1_000, topicName: () => 'orders', partitionName: () => 'orders/0' };

test('an audit entry names the cluster only if its request names nothing else, and has no topic ids', (t) => {
  const namesNothing = (request: Request): boolean =>
    /"(change":\{"kind":"(rebalance|throttle)"|(partitions|moves|changes)":\[\]|add":\[\],"remove":\[\]|(name|clientId|filter)":"")/.test(
      JSON.stringify(request),
    ) ||
    (request.call === 'undo' && request.id === undefined);
  for (const request of requests.filter(isAudited)) {
    const { resource, details } = auditEventOf(request, null, NAMES);
    // The generated names of AMQP's documents are no keys.
    if (!namesNothing(request) && request.call !== 'amqp') t.not(resource.type, 'cluster', JSON.stringify(request));
    t.notRegex(JSON.stringify(details), /"topics?":\[?\d/);
  }
});

test("an audit entry's details begin with the impact of the reply", (t) => {
  const effects = [2, 3].map((dropped) => ({ kind: 'group', name: 'billing', dropped, repeated: 0 }));
  const impact = { ...NO_IMPACT, deleted: 7, effects, undo: { id: 'k3', until: 0 } };
  const reply = { call: 'deleteGroup', group: 'billing', impact } as Reply;
  const { details } = auditEventOf({ call: 'deleteGroup', group: 'billing', undo: 'given' }, reply, NAMES);
  t.is(JSON.stringify(details), '{"undo":"k3","deleted":7,"dropped":5,"group":"billing"}');
});
