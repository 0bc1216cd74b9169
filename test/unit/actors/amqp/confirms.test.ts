/** Confirms cover each message exactly once, in whichever order the outcomes arrive. */
import test from 'ava';
import { Confirms } from '../../../../actors/amqp/confirms.ts';
import { SeededRandom } from '../../../../runtime/simulated/random.ts';
import { decodeMethod, FRAME_HEADER_BYTES, FrameWriter } from '../../../../src/protocols/amqp/frames.ts';
import type { Method } from '../../../../src/protocols/amqp/methods.ts';
import { Reader } from '../../../../src/protocols/amqp/wire.ts';
import { seedsUpTo } from '../../../support/seeds.ts';

const FRAME_BYTES = 21;

function framesOf(output: FrameWriter): Method<'basic.ack' | 'basic.nack'>[] {
  const bytes = output.take();
  return Array.from({ length: bytes.length / FRAME_BYTES }, (_, index) => {
    const payload = new Reader(bytes, index * FRAME_BYTES + FRAME_HEADER_BYTES, (index + 1) * FRAME_BYTES - 1);
    return decodeMethod(payload) as Method<'basic.ack' | 'basic.nack'>;
  });
}

test('a run of outcomes in order takes one frame', (t) => {
  const output = new FrameWriter();
  const confirms = new Confirms(output, 1);
  for (const sequence of [1, 2, 3, 4]) confirms.add(sequence, sequence < 4);
  confirms.flush();
  t.deepEqual(framesOf(output), [
    { name: 'basic.ack', deliveryTag: 3, multiple: true },
    { name: 'basic.nack', deliveryTag: 4, multiple: false, requeue: false },
  ]);
});

test('a frame never covers a message that is held back', (t) => {
  for (const seed of seedsUpTo(200)) {
    const random = new SeededRandom(seed);
    const output = new FrameWriter();
    const confirms = new Confirms(output, 1);
    const outcomes = Array.from({ length: 30 }, () => random.chance(0.8));
    for (let open = [...outcomes.keys()]; open.length > 0; confirms.flush())
      open = open.filter((index) => random.chance(0.1) || void confirms.add(index + 1, outcomes[index] as boolean));
    const seen: boolean[] = [];
    for (const { name, deliveryTag, multiple } of framesOf(output)) {
      t.is(seen[deliveryTag - 1], undefined, `seed ${seed}`);
      for (let index = multiple ? 0 : deliveryTag - 1; index < deliveryTag; index++)
        seen[index] ??= name === 'basic.ack';
    }
    t.deepEqual(seen, outcomes, `seed ${seed}`);
  }
});
