/**
 * While the coordinator is overloaded or unavailable, JoinGroup and SyncGroup must return errors that consumers retry.
 */
import test from 'ava';
import { fault } from '../../../../src/model/faults.ts';
import { errors } from '../../../../src/protocols/kafka/faults.ts';
import { serveJoinGroup } from '../../../../src/protocols/kafka/serve/join-group.ts';
import { serveSyncGroup } from '../../../../src/protocols/kafka/serve/sync-group.ts';
import type { Peer } from '../../../../src/protocols/kafka/service.ts';

const request = { groupId: 'g', generationId: 1, memberId: 'm', groupInstanceId: null, assignments: [] };

test('SyncGroup makes the member rejoin or rediscover its coordinator', (t) => {
  for (const [code, error] of [
    ['OVERLOADED', errors.REBALANCE_IN_PROGRESS],
    ['UNAVAILABLE', errors.NOT_COORDINATOR],
  ] as const) {
    const steps = serveSyncGroup.serve({ ...request, protocolType: null, protocolName: null }, {} as Peer, 3);
    steps.next();
    const refused = [{ call: 'refused', fault: fault(code, 'retry later') }];
    t.like(steps.next(...([refused] as [never])).value, { errorCode: error });
  }
});

test('JoinGroup returns NOT_COORDINATOR, because COORDINATOR_NOT_AVAILABLE is fatal to sarama', (t) => {
  for (const code of ['UNAVAILABLE', 'SHUTTING_DOWN', 'DISK_FULL', 'TIMED_OUT'] as const) {
    const joining = { groupId: 'g', sessionTimeoutMs: 6_000, rebalanceTimeoutMs: 6_000, memberId: '', protocols: [] };
    const requested = { ...joining, groupInstanceId: null, protocolType: 'consumer', reason: null };
    const steps = serveJoinGroup.serve(requested, {} as Peer, 5);
    steps.next();
    const refused = [{ call: 'refused', fault: fault(code, 'retry later') }];
    t.like(steps.next(...([refused] as [never])).value, { errorCode: errors.NOT_COORDINATOR }, code);
  }
});
