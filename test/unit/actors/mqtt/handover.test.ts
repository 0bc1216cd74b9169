/** What a client's new connection waits for before its first publish. */
import test from 'ava';
import { Handover } from '../../../../actors/mqtt/coordinator/handover.ts';
import { id, type TopicId } from '../../../../src/model/ids.ts';

const [BUSY, IDLE] = [id<TopicId>(1), id<TopicId>(2)];

/** Moves to one of the topics are pending until the test runs `moves`. */
function setUp() {
  const moves: (() => void)[] = [];
  const settled: string[] = [];
  const handover = new Handover({
    isMovingTo: (topic) => topic === BUSY,
    whenMoved: (then, topic) => void (topic === BUSY ? moves.push(then) : then()),
  });
  const ask = (connection: string, topic = IDLE): void =>
    handover.whenSettled(connection, 'device', topic, () => settled.push(connection));
  return { handover, moves, settled, ask };
}

test('only pending moves and the holds of the same client unsettle a topic', (t) => {
  const { handover } = setUp();
  handover.hold('first', 'device');
  t.deepEqual(handover.unsettled('other', [BUSY, IDLE]), [BUSY]);
  t.deepEqual(handover.unsettled('device', [BUSY, IDLE]), [BUSY, IDLE]);
  handover.release('first');
  t.deepEqual(handover.unsettled('device', [BUSY, IDLE]), [BUSY]);
});

test('a connection waits for its predecessor and its will in any order, and then for the move of the will', (t) => {
  const { handover, moves, settled, ask } = setUp();
  handover.hold('first', 'device');
  handover.hold(7, 'device');
  ask('second', BUSY);
  handover.release(7);
  t.is(moves.length, 0);
  handover.release('first');
  t.deepEqual(settled, []);
  moves[0]?.();
  t.deepEqual(settled, ['second']);
});

test('a connection that is replaced before or while it waits does not wait for itself or its successors', (t) => {
  const { handover, settled, ask } = setUp();
  handover.hold('first', 'device');
  ask('second');
  for (const replaced of ['second', 'third']) handover.hold(replaced, 'device');
  ask('fourth');
  ask('third');
  for (const [index, drained] of ['first', 'second', 'third'].entries()) {
    t.is(settled.length, index);
    handover.release(drained);
  }
  t.deepEqual(settled, ['second', 'third', 'fourth']);
});
