/** A length limit between a consumer's getting credit and its delivery, which may have to wait for a read. */
import test from 'ava';
import { IndexedBacklog } from '../../../src/core/delivery/backlog.ts';
import { Queue, type QueueEnvironment } from '../../../src/core/delivery/queue.ts';
import { id } from '../../../src/model/ids.ts';
import { mergeQueueSettings } from '../../../src/model/queues/queue-settings.ts';

const ignore = (): void => {};

test('a limit in bytes drops nothing while a consumer is about to take the head', (t) => {
  const settings = mergeQueueSettings(undefined, { lengthBytesMax: 10, overflow: 'drop-head' }, true);
  if (!settings.ok) return t.fail(settings.fault.message);
  const environment: Partial<QueueEnvironment> = {
    now: 1,
    touch: ignore,
    count: ignore,
    lose: ignore,
    isFullFor: () => false,
  };
  const definition = { id: 1, ref: { scope: 'q', name: 'q' }, settings: settings.value, transient: true };
  const queue = new Queue(environment as QueueEnvironment, definition, new IndexedBacklog());
  const credit = { messages: 1, bytes: 100 };
  queue.subscribe({ owner: 'worker', credit, deliver: ignore, cancelled: ignore });
  for (const offset of [0, 1, 2])
    queue.enqueue({ log: id(64), logOffset: id(offset), value: new Uint8Array(5), headers: [], timestamp: id(0) });
  queue.trimHead({ left: 10 });
  t.is(queue.ready, 3);
  credit.messages = 0;
  queue.trimHead({ left: 10 });
  t.is(queue.ready, 2);
});
