/** Topic defaults as Kafka's broker configs. */
import test from 'ava';
import { defaultsChangeOf } from '../../../../src/protocols/kafka/config/default-configs.ts';

test('one broker of a cluster can delete a topic default, but not set it', (t) => {
  const change = (value: string | null) => defaultsChangeOf([{ name: 'log.retention.ms', value }], 'node', false);
  t.like(change('1000'), { ok: false, fault: { code: 'INVALID_REQUEST' } });
  t.deepEqual(change(null), { ok: true, value: { scope: 'node', settings: { retentionMs: null }, configText: {} } });
});
