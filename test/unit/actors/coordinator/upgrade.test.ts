/** An upgrade to KIP-848 is written atomically, even if the log rejects a write. */
import test from 'ava';
import { fault } from '../../../../src/model/faults.ts';
import type { ReplyOf } from '../../../../src/requests/request.ts';
import { GROUP, GroupWorld, joining } from '../../../support/actors/coordinator/group-world.ts';

/** Exceeds the target batch size, so the records share a batch only because they form one step. */
const METADATA = new Uint8Array(600_000);

/** A classic group whose only member owns all partitions. */
function assigned(): GroupWorld {
  const it = new GroupWorld();
  it.topic('orders', 4);
  const protocols = [{ name: 'range', metadata: METADATA, topics: ['orders'], owned: [] }];
  const times = { sessionMs: 6_000, rebalanceMs: 10_000, twoSteps: false, maySkip: true };
  const ask = { call: 'joinGroup', group: GROUP, member: '', protocolType: 'consumer', protocols, ...times } as const;
  const request = it.asker.sendCall(ask);
  it.advance(2_000);
  const { member, generation } = it.asker.reply(request) as ReplyOf<'joinGroup'>;
  const places = [{ topic: 'orders', partitions: [0, 1, 2, 3] }];
  const assignments = [{ member, assignment: new Uint8Array(1), places }];
  it.call({ call: 'syncGroup', group: GROUP, member, generation, assignments });
  return it;
}

test('a classic member keeps its partitions if the second write of an upgrade fails', (t) => {
  const it = assigned();
  const log = it.logOf(GROUP);
  const append = log.append.bind(log);
  let appends = 0;
  log.append = (message, response) => {
    log.refuse = ++appends === 2 ? fault('DISK_FULL', 'no room') : null;
    append(message, response);
    log.refuse = null;
  };
  it.code(joining('b'));
  log.append = append;
  it.advance(200);
  t.deepEqual(it.beat(joining('b')).assignment, [], 'the classic member still owns all partitions');
});
