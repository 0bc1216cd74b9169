/** The memory that the Raft log holds. */
import test from 'ava';
import { RaftLog } from '../../../src/core/raft/log.ts';

test('an entry does not retain the buffer that it arrived in', (t) => {
  const log = new RaftLog([]);
  log.write(1, [{ term: 1, data: Buffer.alloc(65_536, 7).subarray(100, 103) }]);
  t.deepEqual(log.entry(1)?.data, Uint8Array.of(7, 7, 7));
  t.is(log.entry(1)?.data?.buffer.byteLength, 3);
});
