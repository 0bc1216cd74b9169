/** A consumer that gets a success goes on, so a commit or a returned message that was not stored must get an error. */
import test from 'ava';
import { advance, cluster, createTopic, RemotingClient } from '../../support/waits/rocketmq-cluster.ts';
import { messagesOf, REQUEST, STATUS } from './client.ts';

/** Longer than a node waits for a write. */
const OUTAGE_MS = 60_000;

const client = new RemotingClient('consumer');

/** Returns the response's code. */
function whileDisksAreFull(request: () => () => { code: number }): number {
  const effect = { kind: 'error', code: 'ENOSPC' } as const;
  const faults = cluster.nodes.map(({ name }) =>
    cluster.world.disk(name).faults.add({ operations: ['write'], effect }),
  );
  const response = request();
  advance(OUTAGE_MS);
  const { code } = response();
  for (const fault of faults) fault.remove();
  advance(OUTAGE_MS);
  return code;
}

test.serial('an offset commit is refused until it can be stored', (t) => {
  createTopic('committed');
  client.send('committed', 'order')();
  const place = { consumerGroup: 'committed', topic: 'committed', queueId: 0 };
  const commit = () => client.request(REQUEST.commitOffset, { ...place, commitOffset: 1 });
  t.not(whileDisksAreFull(commit), STATUS.ok);
  t.is(commit()().code, STATUS.ok);
  t.is(client.request(REQUEST.queryOffset, place)().fields.count('offset'), 1);
});

test.serial('a message that a consumer sends back is refused until its retry can be stored', (t) => {
  createTopic('returned');
  client.send('returned', 'order')();
  const [message] = messagesOf(client.pull('returned', {})());
  if (message === undefined) return t.fail('the pull returned no message');
  const sendBack = () =>
    client.request(REQUEST.sendBack, { group: 'returned', offset: message.physical, delayLevel: 1 });
  t.not(whileDisksAreFull(sendBack), STATUS.ok);
  t.is(sendBack()().code, STATUS.ok);
});
