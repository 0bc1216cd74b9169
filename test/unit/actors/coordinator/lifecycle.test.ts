/** Behaviour that classic and KIP-848 groups share with Kafka: empty groups, prompt session expiry and descriptions. */
import test from 'ava';
import type { ReplyOf } from '../../../../src/requests/request.ts';
import { GROUP, type GroupWorld, joining, owned, world } from '../../../support/actors/coordinator/group-world.ts';
import { RETENTION_MS } from '../../../support/actors/state-world.ts';

const SESSION_MS = 6_000;
const DESCRIBE = { call: 'describeGroup', group: GROUP } as const;
const DELETE = { call: 'deleteGroup', group: GROUP } as const;

/** Each adds a member that owns all partitions and was last seen between two regular ticks. Returns its id. */
const JOINS = {
  classic(node: GroupWorld): string {
    const request = node.asker.sendCall({
      call: 'joinGroup',
      group: GROUP,
      member: '',
      protocolType: 'consumer',
      protocols: [{ name: 'range', metadata: new Uint8Array(1), topics: ['orders'], owned: [] }],
      sessionMs: SESSION_MS,
      rebalanceMs: 10_000,
      twoSteps: false,
      maySkip: true,
    });
    node.advance(2_060);
    const { member, generation } = node.asker.reply(request) as ReplyOf<'joinGroup'>;
    const places = [{ topic: 'orders', partitions: [0, 1, 2, 3] }];
    const assignments = [{ member, assignment: new Uint8Array(1), places }];
    node.call({ call: 'syncGroup', group: GROUP, member, generation, assignments });
    return member;
  },
  consumer(node: GroupWorld): string {
    const { member, epoch } = node.beat(joining('a', { sessionMs: SESSION_MS }));
    node.advance(60);
    node.beat({ member, epoch });
    return member;
  },
};

for (const [protocol, join] of Object.entries(JOINS)) {
  test(`${protocol}: a session expires within 15 ms of its deadline, leaving a deletable group`, (t) => {
    const { world: node } = world();
    join(node);
    node.advance(SESSION_MS - 1);
    t.is(node.code(DELETE), 'GROUP_NOT_EMPTY');
    node.advance(16);
    t.is(node.code(DELETE), undefined);
  });

  test(`${protocol}: a group without commits stays empty across a restart and expires later`, (t) => {
    const { world: node } = world();
    node.call({ call: 'leaveGroup', group: GROUP, members: [{ member: join(node) }] });
    const restarted = node.restart();
    for (let scan = 0; scan < 2; scan++) {
      t.is(restarted.call<ReplyOf<'describeGroup'>>(DESCRIBE).state, 'empty');
      restarted.advance(RETENTION_MS / 10 + 1);
    }
    t.is(restarted.code(DESCRIBE), 'UNKNOWN_GROUP');
  });

  test(`${protocol}: describe shows the assignment and the owner of each partition`, (t) => {
    const { world: node, topic } = world();
    const member = join(node);
    const { members, partitions } = node.call<ReplyOf<'describeGroup'>>(DESCRIBE);
    t.deepEqual(members[0]?.owned, owned(topic, 0, 1, 2, 3));
    t.deepEqual(
      partitions.map((row) => row.member),
      Array(4).fill(member),
    );
  });
}
