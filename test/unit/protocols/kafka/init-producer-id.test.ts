/** InitProducerId must return a retriable error while no producer id can be allocated. */
import test from 'ava';
import { type FaultCode, fault } from '../../../../src/model/faults.ts';
import { errors } from '../../../../src/protocols/kafka/faults.ts';
import { serveInitProducerId } from '../../../../src/protocols/kafka/serve/init-producer-id.ts';
import type { Peer } from '../../../../src/protocols/kafka/service.ts';

const request = { transactionalId: null, transactionTimeoutMs: 60_000, producerId: -1, producerEpoch: -1 };

test('transient faults map to COORDINATOR_LOAD_IN_PROGRESS for an idempotent producer', (t) => {
  const passing: FaultCode[] = [
    'UNAVAILABLE',
    'OVERLOADED',
    'SHUTTING_DOWN',
    'TIMED_OUT',
    'DISK_FULL',
    'STORAGE_FAILED',
  ];
  for (const code of passing) {
    const steps = serveInitProducerId.serve(request, {} as Peer, 4);
    steps.next();
    const refused = [{ call: 'refused', fault: fault(code, 'no producer id is available') }];
    t.like(steps.next(...([refused] as [never])).value, { errorCode: errors.COORDINATOR_LOAD_IN_PROGRESS }, code);
  }
});
