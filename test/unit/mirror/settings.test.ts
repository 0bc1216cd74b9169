/** What a copy takes from a Callboard topic beside Kafka's configs. */
import test from 'ava';
import { withFacts } from '../../../actors/mirror/manager/settings.ts';
import { STORE_SOURCE } from '../../../src/model/components/plugins.ts';
import { TOPIC_DEFAULTS } from '../../../src/model/topics/topic.ts';

test("the copy of a plugin's store keeps its source from gaining partitions, as the original does", (t) => {
  const step = { settings: {}, configText: { preallocate: 'true' } } as never;
  const facts = { id: 1, partitions: [64], settings: TOPIC_DEFAULTS, attachments: {} };
  const store = { ...facts, configText: { [STORE_SOURCE]: 'payments' } };
  t.deepEqual(withFacts(step, store as never, undefined).configText, {
    preallocate: 'true',
    [STORE_SOURCE]: 'payments',
  });
  t.deepEqual(withFacts(step, facts as never, undefined).configText, { preallocate: 'true' });
});
