/** A connection to a node that the cluster reports as down. */
import test from 'ava';
import { CallboardError } from '../../../../src/client/errors.ts';
import { needsItsResponse } from '../../../../src/client/network/call.ts';
import { Connection } from '../../../../src/client/network/connection.ts';
import type { Request } from '../../../../src/requests/request.ts';
import { FakeNode } from '../../../support/client/fake-node.ts';
import { SimulatedClock } from '../../../support/client/simulated-clock.ts';

const SETTLE: Request = {
  call: 'settle',
  queue: { name: 'work' },
  settlements: [{ first: 0, last: 0, action: 'ack' }],
};

for (const [title, request, fate, soon, later, isStopping = false] of [
  ['takes the response to a settlement', SETTLE, undefined, ['done', 'unsent'], []],
  ['gives up on a node that hangs', SETTLE, 'hold', [], ['lost', 'unsent']],
  ['waits longer for a node that is stopping', SETTLE, 'hold', [], ['lost', 'unsent'], true],
  ['does not wait for a request that can be repeated', { call: 'topics' }, 'hold', ['lost', 'unsent'], []],
] as const)
  test(`a retiring connection ${title}`, async (t) => {
    const clock = new SimulatedClock();
    const transport = new FakeNode(clock);
    transport.fate = () => fate;
    const options = {
      server: { host: 'fake', port: 1 },
      clientId: 'test',
      connectTimeoutMs: 1_000,
      requestTimeoutMs: 30_000,
    };
    const connection = new Connection({ ...options, transport, clock }, { ready() {}, closed() {} });
    await clock.advance(100);
    const outcomes: string[] = [];
    const submit = () =>
      connection.submit(request, {
        done: () => outcomes.push('done'),
        lost: (_, sent) => outcomes.push(sent ? 'lost' : 'unsent'),
      });
    submit();
    connection.retire(new CallboardError('DISCONNECTED', 'down'), needsItsResponse, isStopping);
    submit();
    await clock.advance(isStopping ? 9_000 : 100);
    t.deepEqual(outcomes.splice(0), [...soon]);
    await clock.advance(2_000);
    t.deepEqual(outcomes, [...later]);
    t.is(clock.timers, 0);
  });
