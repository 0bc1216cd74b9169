/** Indexed queues whose topic is deleted and created again, and the state that lets a follower start in the past. */
import test from 'ava';
import { catalogAddress } from '../../../actors/catalog/contract.ts';
import type { QueueEnvironment } from '../../../src/core/delivery/queue.ts';
import { QueueState } from '../../../src/core/delivery/queue-state.ts';
import { HeapBudget } from '../../../src/model/budgets/heap-account.ts';
import { id } from '../../../src/model/ids.ts';
import { NODE, QueueNode, valuesOf } from '../../support/delivery/queue-node.ts';

const node = new QueueNode();
const remove = (name: string): void => node.ask(catalogAddress(NODE), { type: 'remove', name });

test('a binding waits for its topic across a restart, unless it was removed', (t) => {
  const topic = node.createTopic('orders');
  const queue = node.declare('indexed', topic);
  const unbound = node.declare('indexed', topic, {}, 'unbound');
  node.call({ call: 'unbind', queue: unbound, topic: topic.id });
  remove('orders');
  t.deepEqual(node.report(queue).bindings, []);
  node.powerCut();
  node.publish(node.createTopic('orders'), ['first']);
  t.deepEqual([valuesOf(node.acquire(queue)), valuesOf(node.acquire(unbound))], [['first'], []]);
});

test('a queue remembers its last 100 deleted topics', (t) => {
  for (let index = 0; index <= 100; index++) {
    node.declare('indexed', node.createTopic(`daily${index}`, { engine: 'memory' }), {}, 'daily');
    remove(`daily${index}`);
  }
  node.createTopic('daily0');
  const remembered = node.createTopic('daily1');
  t.deepEqual(node.report({ name: 'daily' }).bindings, [remembered.id]);
});

test('a snapshot keeps start offsets and waiting bindings, and a deleted queue frees them', (t) => {
  const budget = new HeapBudget();
  const state = new QueueState({} as QueueEnvironment, new HeapBudget(), new HeapBudget());
  const copy = new QueueState({} as QueueEnvironment, budget, budget);
  state.apply({ type: 'declared', id: 1, ref: { name: 'work' }, settings: {} });
  state.apply({ type: 'followed', topic: id(1), follower: 1, binding: { name: 'present' } });
  state.apply({ type: 'unfollowed', topic: id(2), follower: 1, binding: { name: 'deleted' } });
  state.apply({ type: 'followed', topic: id(1), follower: 'mqtt', starts: [[id(64), 5]] });
  for (const record of state.snapshot()) copy.apply(record);
  t.deepEqual([copy.followers, copy.following], [state.followers, state.following]);
  copy.apply({ type: 'deleted', id: 1 });
  t.is(budget.bytes, 0);
});
