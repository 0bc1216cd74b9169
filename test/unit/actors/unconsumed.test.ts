/** A round of retention deletes only by answers that were given while deleting was allowed. */
import test from 'ava';
import { UnconsumedRetention } from '../../../actors/partition/maintenance/unconsumed.ts';
import type { RetentionQuery } from '../../../actors/queue-coordinator/contract.ts';
import { id } from '../../../src/model/ids.ts';
import { ShardMetadata } from '../../../src/model/metadata/shared-metadata.ts';

test('a round that began before a promotion is repeated, because its answers lack the adopted queues', (t) => {
  const [queries, deletions]: [RetentionQuery[], number[]] = [[], []];
  let isMirrored = true;
  const context = {
    send: (_: unknown, query: RetentionQuery) => queries.push(query),
    after() {},
    time: { retentionTime: () => 0 },
  };
  const metadata = Object.assign(new ShardMetadata(id(1)), { loaded: true });
  const settings = { keepUnconsumed: true, cleanup: 'delete', retentionMs: -1, retentionBytes: -1 };
  const offsets = { logStartOffset: 0, firstOffset: 0, readableFrom: 0, hiddenTo: 0, highWatermark: 100 };
  const retention = new UnconsumedRetention(context as never, {
    log: { partition: 64, segments: [], settings, retention: settings, ...offsets } as never,
    identity: { topic: id(1), index: id(0) },
    metadata,
    expiredTo: () => 80,
    isKept: () => isMirrored,
    deleteBefore: (offset) => deletions.push(offset),
  });
  const answer = (lowest: number): void => {
    for (const { request } of queries.splice(0)) retention.answered({ type: 'retentionAnswer', request, lowest });
  };

  retention.request();
  retention.advance();
  t.not(queries.length, 0);
  isMirrored = false;
  answer(100);
  t.deepEqual(deletions, []);
  retention.advance();
  answer(11);
  t.deepEqual(deletions, [11]);
});
