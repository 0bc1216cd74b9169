/** Which routing lag a barrier waits for. */
import test from 'ava';
import { Barriers, EVERYONE } from '../../../actors/queue-coordinator/barriers.ts';
import type { Engine } from '../../../actors/queue-coordinator/engine.ts';
import type { Follower } from '../../../src/core/delivery/following.ts';

const END = 10;

/** Topic N has the one log N, which is routed up to 0 and has these followers. */
function setUp(...followers: Follower[][]) {
  const routed = new Map(followers.map((_, log) => [log, 0]));
  const topicOf = (id: number) => ({ id, partitions: [id] });
  const stalled = new Set<number>();
  const engine = {
    state: { routed, followers: new Map(followers.map((some, topic) => [topic, new Set(some)])) },
    client: { topics: { get: topicOf, ownerOf: (log: number) => ({ topic: topicOf(log) }) } },
    kept: { hasLog: () => false },
    selections: { demand: () => {}, expectDemand: () => {} },
    reader: {
      isAbsent: () => false,
      isStalled: (log: number) => stalled.has(log),
      find: (_log: number, _at: string, then: (found: object) => void) => then({ type: 'found', offset: END }),
    },
  };
  const barriers = new Barriers(engine as unknown as Engine, () => () => {});
  const passed: Follower[] = [];
  return {
    stalled,
    ask(...askers: Follower[]) {
      for (const asker of askers) barriers.add(asker, { topics: [], passed: () => passed.push(asker) });
    },
    /** Returns whose barriers pass once the log is routed. */
    route(log: number) {
      routed.set(log, END);
      barriers.advance(false);
      return passed.splice(0);
    },
  };
}

test('a barrier waits for the topics of its own protocol, and not for the lag of another', (t) => {
  const { ask, route } = setUp(['mqtt'], ['amqp'], [1], ['amqp', 2]);
  ask('mqtt', 'amqp', 1, 2);
  t.deepEqual([1, 2, 3, 0].map(route), [[], [], ['amqp', 1, 2], ['mqtt']]);
});

test('a barrier does not wait for a topic whose next record is stuck in the remote store', (t) => {
  const { ask, route, stalled } = setUp(['mqtt'], ['mqtt'], ['mqtt']);
  stalled.add(0);
  ask('mqtt');
  t.deepEqual([1, 2].map(route), [[], ['mqtt']]);
});

test('no barrier passes before the recovery has ended', (t) => {
  const { ask, route } = setUp(['mqtt'], ['amqp']);
  ask(EVERYONE, 'amqp');
  t.deepEqual([1, 0].map(route), [[], [EVERYONE, 'amqp']]);
});
