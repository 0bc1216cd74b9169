/**
 * InitProducerId. An idempotent producer always gets a new id; it bumps its own epoch after an error (KIP-360). A
 * transactional producer gets the next epoch of its transactional id, which fences the previous instance.
 */
import type { RequestOf } from '../../../requests/request.ts';
import { initProducerId } from '../calls/init-producer-id.ts';
import { type ErrorCode, errorOf, errors } from '../faults.ts';
import { ask } from '../handler-steps.ts';
import { service } from '../service.ts';
import { transactionError } from '../transactional.ts';

const FENCED_SINCE = 4;

export const serveInitProducerId = service(initProducerId, function* (request, _peer, version) {
  const { transactionalId: transaction, transactionTimeoutMs: timeoutMs, producerId: producer } = request;
  const before = { producer, epoch: request.producerEpoch };
  if (before.producer < 0 !== before.epoch < 0) return refuse(errors.INVALID_REQUEST);
  if (transaction !== null) return yield* open({ call: 'openProducer', transaction, timeoutMs, before }, version);
  const result = yield* ask<'producer'>({ call: 'producer' });
  // An idempotent producer has no coordinator to rediscover, and older clients treat leader errors here as fatal.
  if (!result.ok)
    return refuse(result.fault.retryable ? errors.COORDINATOR_LOAD_IN_PROGRESS : errorOf(result.fault.code));
  return { errorCode: errors.NONE, producerId: result.value.producerId, producerEpoch: result.value.epoch };
});

function* open(request: RequestOf<'openProducer'>, version: number) {
  const opened = yield* ask<'openProducer'>(request);
  if (!opened.ok) return refuse(transactionError(opened.fault, version >= FENCED_SINCE));
  return { errorCode: errors.NONE, producerId: opened.value.producer, producerEpoch: opened.value.epoch };
}

function refuse(errorCode: ErrorCode) {
  return { errorCode, producerId: -1, producerEpoch: -1 };
}
