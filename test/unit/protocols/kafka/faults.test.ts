/** Faults map to the Kafka error codes that clients expect. */
import test from 'ava';
import { coordinatorErrorOf, errorOf, errors } from '../../../../src/protocols/kafka/faults.ts';
import { faultCodes } from '../../../support/fault-codes.ts';

/** Fetch errors that the Java consumer handles. It throws on any other. */
const FETCHABLE = new Set<number>([
  errors.NONE,
  errors.UNKNOWN_SERVER_ERROR,
  errors.OFFSET_OUT_OF_RANGE,
  errors.CORRUPT_MESSAGE,
  errors.UNKNOWN_TOPIC_OR_PARTITION,
  errors.NOT_LEADER_OR_FOLLOWER,
  errors.KAFKA_STORAGE_ERROR,
]);

test('every fault maps to a known error code other than NONE', (t) => {
  const codes = new Set<number>(Object.values(errors));
  for (const fault of faultCodes) {
    t.true(codes.has(errorOf(fault)) && errorOf(fault) !== errors.NONE, fault);
    t.true(codes.has(coordinatorErrorOf(fault)) && coordinatorErrorOf(fault) !== errors.NONE, fault);
  }
});

test('error codes are unique', (t) => {
  t.is(new Set(Object.values(errors)).size, Object.keys(errors).length);
});

test('partition faults map to fetch errors that consumers handle', (t) => {
  for (const fault of [
    'UNKNOWN_TOPIC',
    'UNKNOWN_PARTITION',
    'OFFSET_OUT_OF_RANGE',
    'DATA_DAMAGED',
    'UNAVAILABLE',
    'OVERLOADED',
    'SHUTTING_DOWN',
    'STORAGE_FAILED',
    'INTERNAL',
  ] as const)
    t.true(FETCHABLE.has(errorOf(fault)), fault);
});

test('unavailability maps to a leader error or a coordinator error, depending on the API', (t) => {
  for (const fault of ['UNAVAILABLE', 'SHUTTING_DOWN'] as const) {
    t.is(errorOf(fault), errors.NOT_LEADER_OR_FOLLOWER);
    t.is(coordinatorErrorOf(fault), errors.COORDINATOR_NOT_AVAILABLE);
  }
});

test('a coordinator timeout maps to COORDINATOR_NOT_AVAILABLE, which clients retry', (t) => {
  t.is(coordinatorErrorOf('TIMED_OUT'), errors.COORDINATOR_NOT_AVAILABLE);
});

test('a full offset store maps to a non-retriable error', (t) => {
  t.is(coordinatorErrorOf('OFFSETS_FULL'), errors.INVALID_COMMIT_OFFSET_SIZE);
});
