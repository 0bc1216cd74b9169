/** The pool of buffers for records from other nodes. */
import test from 'ava';
import { ReceiveBuffers } from '../../../runtime/remote/receive-buffers.ts';
import { MIB } from '../../../src/model/limits.ts';

test('a returned buffer is reused once, even if it is returned twice', (t) => {
  const buffers = new ReceiveBuffers();
  const first = buffers.take(100_000);
  buffers.recycle(first.subarray(50));
  buffers.recycle(first);
  const second = buffers.take(2 ** 17);
  t.is(second.length, 2 ** 17);
  t.true(second.buffer === first.buffer);
  t.false(buffers.take(100_000).buffer === first.buffer);
});

test('memory from elsewhere is never handed out', (t) => {
  const buffers = new ReceiveBuffers();
  const foreign = new Uint8Array(MIB);
  buffers.recycle(foreign);
  t.false(buffers.take(MIB).buffer === foreign.buffer);
});

test('at most 8 MiB are kept', (t) => {
  const buffers = new ReceiveBuffers();
  const takeMany = () => Array.from({ length: 20 }, () => buffers.take(MIB));
  const returned = takeMany();
  for (const bytes of returned) buffers.recycle(bytes);
  t.true(takeMany().filter(({ buffer }) => returned.some((bytes) => bytes.buffer === buffer)).length <= 8);
});
