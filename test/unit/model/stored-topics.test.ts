/** Only a user's choice makes a stored topic discard unfinished messages. */
import test from 'ava';
import { TOPIC_DEFAULTS, type Topic, waitsFor } from '../../../src/model/topics/topic.ts';
import { applyDefaults, fromStored } from '../../../src/model/topics/topic-defaults.ts';

const stored = (keepUnconsumed: boolean, own?: string[]) =>
  fromStored({
    name: 'orders',
    partitions: [],
    version: 1,
    settings: { ...TOPIC_DEFAULTS, keepUnconsumed },
    own,
  } as unknown as Topic);

test('a topic of an earlier release waits for work, unless it has a value of its own', (t) => {
  const topics = [stored(false, []), stored(false), stored(false, ['keepUnconsumed']), stored(true, [])];
  t.deepEqual(
    topics.map(({ settings }) => waitsFor(settings)),
    ['work', 'work', 'none', 'all'],
  );
});

test('a default of false holds after the topic is stored again, and ends when it is removed', (t) => {
  const discarding = fromStored(applyDefaults(stored(false, []), { keepUnconsumed: false }));
  t.is(waitsFor(discarding.settings), 'none');
  t.false('keepUnconsumed' in applyDefaults(discarding, { keepUnconsumed: null as never }).settings);
});
