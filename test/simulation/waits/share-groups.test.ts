/** ShareFetch and ShareAcknowledge against the changes that can happen while they wait, in a simulated cluster. */
import test from 'ava';
import { CLOSE_SESSION, OPEN_SESSION } from '../../../src/model/groups/share-group.ts';
import { shareAcknowledge } from '../../../src/protocols/kafka/calls/share-acknowledge.ts';
import { shareFetch } from '../../../src/protocols/kafka/calls/share-fetch.ts';
import { shareGroupHeartbeat } from '../../../src/protocols/kafka/calls/share-group-heartbeat.ts';
import type { Call } from '../../../src/protocols/kafka/codec/call.ts';
import type { Members, WriteOf } from '../../../src/protocols/kafka/codec/schema.ts';
import { errors } from '../../../src/protocols/kafka/faults.ts';
import { requestFrame } from '../../support/kafka/frames.ts';
import { addRule, complete, delay, later, POLL_MS, pass, run, Subject } from '../../support/waits/queue-cluster.ts';
import { Connection, lengthPrefixed } from '../cluster/connection.ts';
import { decodeResponse } from '../kafka-client.ts';
import { Client, KAFKA_PORT } from '../transactions/client.ts';
import { batchOf } from '../workload.ts';

const ACCEPT_FIRST = [{ firstOffset: 0, lastOffset: 0, acknowledgeTypes: [1] }];
const EMPTY = { error: errors.NONE, partitionError: errors.NONE, ackError: errors.NONE, acquired: 0 };
const BATCH_BYTES = batchOf(['job ~0'], run.now).length;

type FetchOptions = Partial<
  Record<'forgets' | 'acks', boolean> & Record<'maxRecords' | 'maxWaitMs' | 'minBytes' | 'maxBytes', number>
>;

/** Sends each request on a new connection to one node. */
class Member {
  readonly subject = new Subject('partition');
  readonly #host = this.subject.otherNode.name;
  readonly #who = { groupId: this.subject.name, memberId: 'member', isRenewAck: false };
  readonly #topicId = this.heartbeat(0).assignment?.topicPartitions[0]?.topicId ?? '';

  heartbeat(memberEpoch: number) {
    const group = this.subject.name;
    const request = { ...this.#who, memberEpoch, rackId: null, subscribedTopicNames: [group] };
    const client = new Client(run, 'member');
    return complete(client.request({ group }, [shareGroupHeartbeat, 1], request, ({ errorCode }) => errorCode))
      .response;
  }

  fetch(shareSessionEpoch: number, { forgets = false, acks = false, ...limits }: FetchOptions = {}) {
    const response = this.#send(shareFetch, {
      ...this.#who,
      ...{ maxWaitMs: POLL_MS, minBytes: 1, maxBytes: 10_000, maxRecords: 10, batchSize: 10, shareAcquireMode: 0 },
      ...limits,
      shareSessionEpoch,
      topics: forgets ? [] : this.#topics(acks),
      forgottenTopicsData: forgets ? [{ topicId: this.#topicId, partitions: [0] }] : [],
    });
    return () => {
      const { errorCode: error, responses = [] } = response() ?? {};
      const { errorCode = 0, acknowledgeErrorCode = 0, acquiredRecords = [] } = responses[0]?.partitions[0] ?? {};
      return { error, partitionError: errorCode, ackError: acknowledgeErrorCode, acquired: acquiredRecords.length };
    };
  }

  acknowledge(shareSessionEpoch: number, acks = false) {
    return this.#send(shareAcknowledge, { ...this.#who, shareSessionEpoch, topics: this.#topics(acks) });
  }

  #topics(acks: boolean) {
    return [
      { topicId: this.#topicId, partitions: [{ partitionIndex: 0, acknowledgementBatches: acks ? ACCEPT_FIRST : [] }] },
    ];
  }

  #send<Q extends Members, S extends Members>(call: Call<Q, S>, request: WriteOf<Q>) {
    const frame = requestFrame(call, 2, request, { client: 'member', correlation: 0 });
    const response = later<Buffer>((done) =>
      new Connection(run, KAFKA_PORT, lengthPrefixed(done), this.#host).send(frame),
    );
    pass(100);
    return () => decodeResponse(call, 2, response());
  }
}

const denyGroup = ({ subject }: Member): void => addRule('deny', 'group', subject.name);
const replaceSession = (member: Member): unknown => member.fetch(OPEN_SESSION, { maxRecords: 0 });

const CHANGES: readonly [what: string, expected: object, apply: (member: Member) => unknown][] = [
  ['the group is denied', { error: errors.GROUP_AUTHORIZATION_FAILED }, denyGroup],
  [
    'the topic is denied',
    { partitionError: errors.TOPIC_AUTHORIZATION_FAILED },
    ({ subject }) => addRule('deny', 'topic', subject.name),
  ],
  ['its session is closed', { error: errors.SHARE_SESSION_NOT_FOUND }, (member) => member.acknowledge(CLOSE_SESSION)],
  ['its session is replaced', { error: errors.SHARE_SESSION_NOT_FOUND }, replaceSession],
  ['its session forgets the partition', {}, (member) => member.fetch(1, { forgets: true })],
];

for (const [what, expected, apply] of CHANGES)
  for (const wait of ['a record', 'its commit'])
    test.serial(`a ShareFetch that waits for ${wait} leaves the record to others if ${what}`, (t) => {
      const member = new Member();
      const { subject } = member;
      if (wait === 'its commit') subject.publish();
      const resume = wait === 'its commit' ? subject.delay('appended') : () => subject.publish();
      const outcome = member.fetch(OPEN_SESSION);
      apply(member);
      resume();
      t.deepEqual([outcome(), subject.available()], [{ ...EMPTY, ...expected }, [1]]);
    });

for (const [what, expected, apply] of CHANGES)
  test.serial(`a ShareFetch that waits for its minimum of bytes leaves its record to others if ${what}`, (t) => {
    const member = new Member();
    member.subject.publish();
    const outcome = member.fetch(OPEN_SESSION, { minBytes: 5_000 });
    apply(member);
    // Closing ends all locks of the member alike, whether their records are in its buffer or still in the broker.
    const deliveries = what === 'its session is closed' ? 2 : 1;
    t.deepEqual([outcome(), member.subject.available()], [{ ...EMPTY, ...expected }, [deliveries]]);
  });

for (const [limit, options, acquired] of [
  ['its minimum of bytes', { minBytes: 3 * BATCH_BYTES }, 3],
  ['its maximum of records', { maxRecords: 2 }, 2],
  ['its maximum of bytes', { maxBytes: 2 * BATCH_BYTES + 1 }, 2],
  ['the end of its wait', { maxWaitMs: 1_300 }, 2],
  ["a tenth of its first lock's 30 s", {}, 4],
] as const)
  test.serial(`a ShareFetch with a minimum of bytes collects records until it reaches ${limit}`, (t) => {
    const member = new Member();
    const outcome = member.fetch(OPEN_SESSION, { minBytes: 5_000, ...options });
    for (let count = 0; count < 5; count++) {
      member.subject.publish();
      pass(800);
    }
    t.deepEqual([outcome(), member.subject.available()], [{ ...EMPTY, acquired }, Array(5 - acquired).fill(1)]);
  });

test.serial('a waiting ShareFetch ends if its topic is recreated', (t) => {
  const member = new Member();
  const outcome = member.fetch(OPEN_SESSION);
  member.subject.recreateTopic();
  t.deepEqual(outcome(), { ...EMPTY, partitionError: errors.UNKNOWN_TOPIC_ID });
});

test.serial('a waiting ShareFetch follows its coordinator, and gets the next record once', (t) => {
  const member = new Member();
  const { subject } = member;
  const outcome = member.fetch(OPEN_SESSION);
  subject.moveLeader(subject.log);
  subject.publish();
  t.deepEqual([outcome(), subject.available()], [{ ...EMPTY, acquired: 1 }, []]);
});

test.serial('a new session ends the ShareFetch of the old one at once, and gets the next record', (t) => {
  const member = new Member();
  const [old, current] = [member.fetch(OPEN_SESSION), member.fetch(OPEN_SESSION)];
  t.is(old().error, errors.SHARE_SESSION_NOT_FOUND);
  member.subject.publish();
  t.is(current().acquired, 1);
});

test.serial('a ShareFetch depends on its session alone, whether it starts before or after its member leaves', (t) => {
  const member = new Member();
  const outcome = member.fetch(OPEN_SESSION);
  member.acknowledge(1)();
  member.heartbeat(-1);
  member.subject.publish();
  t.is(outcome().acquired, 1);
  member.subject.publish();
  t.is(member.fetch(2)().acquired, 1);
});

function holdingRecord(): Member {
  const member = new Member();
  member.subject.publish();
  member.fetch(OPEN_SESSION)();
  return member;
}

for (const [what, apply] of [
  ['the group is denied', denyGroup],
  ['its session is replaced', replaceSession],
] as const)
  test.serial(`a waiting ShareFetch confirms its acknowledgements although ${what}`, (t) => {
    const member = holdingRecord();
    const outcome = member.fetch(1, { acks: true });
    apply(member);
    member.subject.publish();
    t.deepEqual([outcome(), member.subject.available()], [EMPTY, [1]]);
  });

for (const [wait, expected, begin] of [
  ['its session', 'GROUP_AUTHORIZATION_FAILED', () => delay('connection/', 'shareSessionStepped')],
  ['the replay', 'GROUP_AUTHORIZATION_FAILED', (subject: Subject) => subject.reload()],
  ['its commit', 'NONE', (subject: Subject) => subject.delay('appended')],
] as const)
  test.serial(`a ShareAcknowledge that waits for ${wait} gets ${expected} if the group is denied`, (t) => {
    const member = holdingRecord();
    const resume = begin(member.subject);
    const response = member.acknowledge(1, true);
    denyGroup(member);
    resume();
    t.is(response()?.responses[0]?.partitions[0]?.errorCode, errors[expected]);
  });
