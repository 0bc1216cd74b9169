/** Frames of any size carry a link's stream unchanged. */
import test from 'ava';
import { FRAME_HEADER_BYTES } from '../../../../runtime/remote/frame.ts';
import { SendQueue } from '../../../../runtime/remote/send-queue.ts';
import { SeededRandom } from '../../../../runtime/simulated/random.ts';
import { seedsUpTo } from '../../../support/seeds.ts';

test('no later record or header changes a frame that is in flight', (t) => {
  for (const seed of seedsUpTo(20)) {
    const random = new SeededRandom(seed);
    const size = (): number => 1 + random.below(2 ** (10 + random.below(10)));
    const queue = new SendQueue();
    const records: Buffer[] = [];
    const payloads: Buffer[] = [];
    while (records.length < 20) {
      records.push(Buffer.alloc(size(), random.bytes(251)));
      queue.append(records.at(-1) as Buffer);
      while (queue.queuedBytes > 0 && (records.length === 20 || random.chance(0.6)))
        payloads.push(queue.takeFrame(size()).fill(0, 0, FRAME_HEADER_BYTES).subarray(FRAME_HEADER_BYTES));
    }
    t.true(Buffer.concat(payloads).equals(Buffer.concat(records)), `seed ${seed}`);
  }
});
