/** What `basic.get` sees of a dead letter that a confirmed message has pushed out of its queue. */
import test from 'ava';
import { SimulatedCluster, type Task } from '../../../src/testing/simulation/cluster.ts';
import { startFault } from '../../../src/testing/simulation/faults.ts';
import { table } from '../../support/amqp-wire.ts';
import { Run } from '../cluster/run.ts';
import { Channel } from './client.ts';
import { amqp } from './workload.ts';

/** Consecutive queues go to different coordinators. */
const QUEUES = ['a', 'b', 'c'];

/** Runs a script on three shards. Each of the queues holds one message, and its dead letters go to the queue `dead`. */
function play(script: (run: Run, publisher: Channel) => Task): string[] {
  const { settings = {}, listeners = [] } = amqp;
  const cluster = new SimulatedCluster({ seed: 1, standalone: true, settings, listeners, shards: () => 3 });
  const run = new Run(cluster);

  function* declareAndPlay(): Task {
    const publisher = yield* Channel.open(run, 'publisher', 'confirm.select');
    const args = table({ 'x-max-length': 1, 'x-dead-letter-exchange': '', 'x-dead-letter-routing-key': 'dead' });
    yield* publisher.call('queue.declare', { queue: 'dead', durable: true });
    yield* publisher.call('queue.declare', { queue: 'idle', durable: true });
    yield* cluster.sleep(500);
    for (const queue of QUEUES) {
      yield* publisher.call('queue.declare', { queue, durable: true, args });
      publisher.publish('', queue, `old ${queue}`);
      yield* publisher.confirms();
    }
    // The first get of a queue waits for a commit, which would hide a late dead letter.
    for (const queue of ['dead', 'idle']) yield* publisher.get(queue);
    yield* script(run, publisher);
  }
  cluster.runUntil(cluster.spawn(declareAndPlay()), 120_000, 'the script');
  return cluster.violations;
}

function* pushOut(publisher: Channel, queue: string): Task {
  publisher.publish('', queue, 'new');
  yield* publisher.confirms();
}

test('it is there at once, although the disk is slow', (t) => {
  const violations = play(function* (run, publisher) {
    startFault(run.cluster, 'slow disk', run.pickNode());
    for (const queue of QUEUES) {
      yield* pushOut(publisher, queue);
      t.like(yield* publisher.get('dead'), [{ body: `old ${queue}` }], queue);
    }
  });
  t.deepEqual(violations, []);
});

test('it is there at once, although another client polls an empty queue', (t) => {
  const violations = play(function* (run, publisher) {
    const poller = yield* Channel.open(run, 'poller');
    startFault(run.cluster, 'slow disk', run.pickNode());
    for (const queue of QUEUES) {
      yield* pushOut(publisher, queue);
      poller.send('basic.get', { queue: 'idle' });
      yield* run.cluster.sleep(10);
      t.like(yield* publisher.get('dead'), [{ body: `old ${queue}` }], queue);
    }
  });
  t.deepEqual(violations, []);
});

test('while it cannot be stored, only the first get waits for it, and it arrives afterwards', (t) => {
  const violations = play(function* (run, publisher) {
    function* getMs(): Task<number> {
      const start = run.now;
      t.deepEqual(yield* publisher.get('dead'), []);
      return run.now - start;
    }
    for (const queue of QUEUES) {
      const speedUp = startFault(run.cluster, 'slow disk', run.pickNode());
      yield* pushOut(publisher, queue);
      const release = startFault(run.cluster, 'hung disk', run.pickNode());
      const waitedMs = yield* getMs();
      t.true(waitedMs >= 3_000 && waitedMs < 3_100, `${queue}: ${waitedMs} ms`);
      t.true((yield* getMs()) < 100, queue);
      release?.();
      speedUp?.();
      yield* run.cluster.sleep(2_000);
      t.like(yield* publisher.get('dead'), [{ body: `old ${queue}` }], queue);
    }
  });
  t.deepEqual(violations, []);
});
