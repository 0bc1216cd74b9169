/** Responses stay complete and in order when synchronous and asynchronous writes mix. */
import test from 'ava';
import fc from 'fast-check';
import { ResponseWriter } from '../../../../actors/connection/response-writer.ts';
import { seedOf } from '../../../support/seeds.ts';

test('every byte is written once, and a buffer is released only after its response', (t) => {
  const step = fc.record({
    views: fc.array(fc.uint8Array(), { minLength: 1 }),
    accepted: fc.nat(60),
    completes: fc.boolean(),
  });
  const property = fc.property(fc.array(step), (steps) => {
    const [sent, output]: [number[], number[]] = [[], []];
    let pending: readonly Uint8Array[] = [];
    let released = 0;
    const writer = new ResponseWriter({
      write: (views) => {
        pending = views;
      },
    });
    const complete = () => {
      output.push(...Buffer.concat(pending));
      pending = [];
      writer.written();
    };
    for (const { views, accepted, completes } of steps) {
      const end = sent.push(...Buffer.concat(views));
      const release = () => {
        released++;
        t.true(output.length >= end);
      };
      writer.send(views, [{ release } as never]);
      const tryWrite = (offered: readonly Uint8Array[]) => {
        const bytes = Buffer.concat(offered).subarray(0, accepted);
        output.push(...bytes);
        return bytes.length;
      };
      writer.tryFlush({ tryWrite });
      writer.flush();
      if (completes) complete();
    }
    complete();
    writer.flush();
    complete();
    t.deepEqual([output, released, writer.bytes], [sent, steps.length, 0]);
  });
  fc.assert(property, { seed: seedOf(1) });
});
