import test from 'ava';
import { KeptTopics } from '../../../actors/queue-coordinator/kept-topics.ts';

test('a partition queue wakes up if its topic was back before the coordinator heard of the deletion', (t) => {
  const topic = { id: 7, partitions: [70] };
  const directory = new Map([[topic.id, topic]]);
  const window = { slots: [], backlog: { indexed: false } };
  const queue = { ref: { name: 'work', topic: topic.id }, isDormant: false, window, consumers: [], wake() {} };
  const kept = new KeptTopics({
    client: { topics: directory, metadata: { keptTopics: new Map(), storedTopic: () => topic } },
    state: { queues: new Map([[1, queue]]), followers: new Map(), noteLoss() {} },
  } as never);
  kept.topicsChanged(true);

  directory.delete(topic.id);
  kept.topicsChanged(true);
  t.true(queue.isDormant);
  directory.set(topic.id, topic);
  kept.topicsChanged(false);
  t.false(queue.isDormant);
});
