/** The client refuses a node of a release before 0.6.0. */
import test from 'ava';
import { connect } from '../../../../src/client/index.ts';
import { systemClock } from '../../../../src/client/system.ts';
import { FakeNode } from '../../../support/client/fake-node.ts';

const RELEASE_0_5 = {
  software: '0.5.0',
  features: ['indexedStart', 'stopNotice', 'rackReads', 'delayedJobs', 'progressNotices', 'confirmedJobs'],
};
const REFUSAL = {
  code: 'UNSUPPORTED_VERSION',
  message: 'the node at a.test:7625 runs release 0.5.0, but this client needs 0.6.0 or later',
};

test('connect fails at the first handshake with a node of 0.5.0, and says what to do', async (t) => {
  const node = Object.assign(new FakeNode(systemClock), RELEASE_0_5);
  const error = await t.throwsAsync(connect('a.test', { transport: node, connectTimeoutMs: 3_600_000 }), REFUSAL);
  t.like(error, { retryable: false });
  t.regex(Reflect.get(error, 'hint'), /^Upgrade all nodes/);
  t.deepEqual(node.requests, []);
});

test('calls fail while the node runs 0.5.0 again, and succeed after its upgrade', async (t) => {
  const node = new FakeNode(systemClock);
  const { features } = node;
  await using client = await connect('a.test', { transport: node });
  const resolve = () => client.call({ call: 'resolve', names: ['a'], create: true }, { timeoutMs: 3_600_000 });
  Object.assign(node, RELEASE_0_5).disconnect();
  await t.throwsAsync(resolve, REFUSAL);
  node.features = features;
  await t.notThrowsAsync(resolve);
});
