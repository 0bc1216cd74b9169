/** The declarations of plugins, connectors and keyed actors, and the refusals that follow from them. */
import test from 'ava';
import { componentsOf, DECLARATIONS, DISABLED_PLUGINS, declare } from '../../../src/model/components/components.ts';
import {
  groupRefusal,
  resetMetadata,
  resetTimeOf,
  stateRefusal,
  unreadRefusal,
} from '../../../src/model/components/ownership.ts';
import { PLUGIN_CONSUMERS } from '../../../src/model/components/plugins.ts';
import { Documents } from '../../../src/model/metadata/documents.ts';

function write(documents: Documents, namespace: string, key: string, value: unknown): Documents {
  const record = documents.decide(namespace, [{ key, json: JSON.stringify(value) }]);
  if (record.ok) documents.apply(record.value);
  return documents;
}

const tally = {
  ...declare('plugin', 'tally', { patterns: ['*', 'plugin.tally.retry'], hasStore: true }),
  changedAt: 1,
};
const declared = (declaration: object = tally) => write(new Documents(), DECLARATIONS, 'tally', declaration);

test("a wildcard reads neither another component's topics nor its own state", (t) => {
  const components = componentsOf(declared());
  const isRead = (topic: string) => components.readersOf(topic).length > 0;
  t.true(['orders', 'plugin.tally.retry', 'plugin.tally.retry.orders'].every(isRead));
  t.deepEqual(['plugin.tally.dlq', 'plugin.tally.state.orders', 'plugin.other.retry'].filter(isRead), []);
});

test('only the transactions of the component write its state, until it is disabled', (t) => {
  const documents = declared();
  const isRefused = (transaction?: string) =>
    stateRefusal(documents, 'plugin.tally.state.orders', transaction) !== null;
  t.deepEqual(['plugin.tally', 'plugin.tally/orders/0'].filter(isRefused), []);
  t.true([undefined, 'billing', 'plugin.tally2'].every(isRefused));
  t.is(stateRefusal(documents, 'plugin.tally.statement'), null);
  write(documents, DISABLED_PLUGINS, 'tally', {});
  t.false(isRefused());
});

test('a plugin that no live node has, or that does not consume, guards no group and takes no redrive', (t) => {
  t.truthy(groupRefusal(declared(), 'plugin.tally', 'GROUP_DENIED'));
  t.is(unreadRefusal(declared(), 'plugin.tally.retry'), null);
  for (const declaration of [{ ...tally, isRemoved: true }, { ...tally, isAbsent: true }, declare('plugin', 'tally')]) {
    t.is(groupRefusal(declared(declaration), 'plugin.tally', 'GROUP_DENIED'), null);
    t.regex(unreadRefusal(declared(declaration), 'plugin.tally.retry')?.message ?? '', /the plugin tally/);
  }
});

test("an earlier release's registration counts until the component is declared", (t) => {
  const documents = new Documents();
  write(documents, PLUGIN_CONSUMERS, 'plugin.connector-crm', ['signups', 'plugin.connector-crm.retry']);
  write(documents, PLUGIN_CONSUMERS, 'plugin.tally', ['plugin.tally.inbox', 'plugin.tally.repartition']);
  t.like(componentsOf(documents).readersOf('signups'), [{ kind: 'connector', name: 'crm', isEnabled: true }]);
  t.is(componentsOf(documents).ownerOfState('plugin.tally.repartition')?.kind, 'actors');
  write(documents, DECLARATIONS, 'tally', tally);
  t.is(componentsOf(documents).ownerOfGroup('plugin.tally')?.kind, 'plugin');
});

test("the reset of a connector's group is marked, also while the connector is removed", (t) => {
  const connector = { ...declare('connector', 'connector-crm', { patterns: ['signups'] }), changedAt: 1 };
  for (const declaration of [connector, { ...connector, isRemoved: true }])
    t.is(resetTimeOf(resetMetadata(declared(declaration), connector.group, 7)), 7);
});
