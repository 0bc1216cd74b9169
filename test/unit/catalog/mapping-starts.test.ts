/** The offsets from which a topic's mappings apply. */
import assert from 'node:assert/strict';
import test from 'ava';
import { Catalog } from '../../../src/core/catalog/catalog.ts';
import { type CatalogChange, decideChange } from '../../../src/core/catalog/decide.ts';
import { mappingStart } from '../../../src/model/topics/mapping-starts.ts';
import { TOPIC_DEFAULTS, type Topic, type TopicSettings } from '../../../src/model/topics/topic.ts';
import { applyDefaults } from '../../../src/model/topics/topic-defaults.ts';

const startsOf = (topic: Topic) => [mappingStart(topic, 'mqtt'), mappingStart(topic, 'amqp')];

function setUp(initial: Partial<TopicSettings>) {
  const catalog = new Catalog();
  const decide = (change: CatalogChange): Topic => {
    const decided = decideChange(catalog, change, { partitions: 1, settings: TOPIC_DEFAULTS }, 1);
    assert(decided.ok);
    for (const record of decided.value.records) catalog.apply(record);
    return decided.value.topic;
  };
  const { id: topic, name } = decide({ type: 'create', name: 'mapped', settings: initial, onDemand: false });
  const alter = (settings: Partial<TopicSettings>, offsets?: number[]): Topic =>
    decide({ type: 'alter', name, settings, ...(offsets && { ends: { topic, offsets } }) });
  return { catalog, alter };
}

test('each protocol keeps its start until its mapping is removed', (t) => {
  const { alter } = setUp({ mqttPrefix: 'a' });
  t.deepEqual(startsOf(alter({ amqpExchange: 'a' }, [5])), [[], [5]]);
  t.deepEqual(startsOf(alter({ mqttPrefix: 'b', amqpVhost: 'other' }, [7])), [[], [7]]);
  t.deepEqual(startsOf(alter({ mqttPrefix: '' })), [undefined, [7]]);
  t.deepEqual(startsOf(applyDefaults(alter({ mqttPrefix: 'a' }, [9]), { retentionMs: 1 })), [[9], [7]]);
});

test('a change by an earlier release leaves the start unknown', (t) => {
  const { catalog, alter } = setUp({});
  const topic = alter({ mqttPrefix: 'a' }, [5]);
  catalog.apply({ type: 'topic', topic: { ...topic, version: topic.version + 2 } });
  t.deepEqual(startsOf(alter({ amqpExchange: 'a' })), [undefined, undefined]);
});
