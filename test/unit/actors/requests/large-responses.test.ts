/** Queueing and back-pressure for requests with large responses. */
import test from 'ava';
import { LargeResponses } from '../../../../actors/requests/large-responses.ts';
import type { Done } from '../../../../actors/requests/request-context.ts';
import { UNSENT_BYTES_MAX } from '../../../../src/model/limits.ts';

function lineOf(count: number) {
  const begun: Done[] = [];
  const answered: number[] = [];
  const client = { unsentBytes: 0 };
  const line = new LargeResponses(() => client.unsentBytes);
  for (let n = 0; n < count; n++)
    line.start(
      (done) => void begun.push(done),
      () => void answered.push(n),
    );
  return { line, begun, answered, client };
}

test('large responses are built one at a time, in order', (t) => {
  const { begun, answered } = lineOf(10);
  for (let next = 0; next < 10; next++) {
    t.is(begun.length, next + 1);
    begun[next]?.(null, []);
  }
  t.deepEqual(answered, [0, 1, 2, 3, 4, 5, 6, 7, 8, 9]);
});

test('no large response is started while the output queue is full', (t) => {
  const { line, begun, client } = lineOf(10);
  client.unsentBytes = UNSENT_BYTES_MAX;
  begun[0]?.(null, []);
  t.is(begun.length, 1);
  client.unsentBytes = 0;
  line.advance();
  t.is(begun.length, 2);
});
