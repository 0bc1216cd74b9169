/** Each wait of a native queue against each change that can happen during it, in a simulated cluster. */
import test from 'ava';
import { queueCoordinatorAddress } from '../../../actors/queue-coordinator/contract.ts';
import { AUTH_NAMESPACE, documentKeys } from '../../../src/core/access/policy.ts';
import type { PartitionId } from '../../../src/model/ids.ts';
import type { Request } from '../../../src/requests/request.ts';
import { content } from '../../support/delivery/queue-node.ts';
import {
  addRule,
  call,
  cluster,
  delay,
  heal,
  later,
  pass,
  Subject,
  workerLogin,
  writeAccess,
} from '../../support/waits/queue-cluster.ts';

type Kind = ConstructorParameters<typeof Subject>[0];

/** Publishes a message whose delivery will be held up. */
const withMessage = (hold: (subject: Subject) => () => void) => (subject: Subject) => {
  subject.publish();
  pass(100);
  return hold(subject);
};

/** `begin` makes the next poll wait, and returns a function after which that poll would get one message. */
const WAITS: readonly { what: string; kinds: Kind[]; waitMs?: number; begin(subject: Subject): () => void }[] = [
  { what: 'a message', kinds: ['partition', 'indexed'], begin: (subject) => () => subject.publish() },
  { what: 'the replay', kinds: ['partition', 'indexed'], begin: withMessage((subject) => subject.reload()) },
  { what: 'its commit', kinds: ['partition', 'indexed'], begin: withMessage((subject) => subject.delay('appended')) },
  { what: 'the start offset', kinds: ['undeclared'], begin: withMessage((subject) => subject.delay('found')) },
  {
    what: 'routing',
    kinds: ['indexed'],
    waitMs: 0,
    begin(subject) {
      const resume = subject.delay('found');
      return () => {
        subject.publish();
        pass(100);
        resume();
      };
    },
  },
  {
    what: 'the rate limit',
    kinds: ['partition'],
    begin(subject) {
      call({ call: 'defineQueue', name: subject.name, settings: { messagesPerSecondMax: 1 } });
      subject.publish();
      subject.available();
      subject.publish();
      return () => {};
    },
  },
];

const CHANGES: readonly { what: string; outcome: string | number; apply(subject: Subject): void }[] = [
  { what: 'the group is denied', outcome: 'GROUP_DENIED', apply: ({ name }) => addRule('deny', 'group', name) },
  { what: 'the topic is denied', outcome: 'TOPIC_DENIED', apply: ({ name }) => addRule('deny', 'topic', name) },
  {
    what: 'the worker releases its leases',
    outcome: 0,
    apply: (subject) => subject.start({ call: 'releaseLeases', queue: subject.queue, owner: 'worker' }),
  },
  {
    what: 'the worker disconnects',
    outcome: 'lost',
    apply({ worker }) {
      worker.leave(false);
      pass(20);
    },
  },
];

for (const { what, kinds, waitMs, begin } of WAITS)
  for (const kind of kinds) {
    const title = `a poll (${kind}) that waits for ${what}`;
    const start = () => {
      const subject = new Subject(kind);
      const resume = begin(subject);
      return { subject, resume, outcome: subject.start({ ...subject.poll, waitMs: waitMs ?? subject.poll.waitMs }) };
    };
    // Only a long poll can be cancelled. A closing worker awaits any other, and releases its messages itself.
    for (const change of CHANGES.filter(({ outcome }) => waitMs !== 0 || outcome !== 0))
      test.serial(`${title} leaves the message to others if ${change.what}`, (t) => {
        const { subject, resume, outcome } = start();
        change.apply(subject);
        resume();
        t.deepEqual([outcome(), subject.available()], [change.outcome, [1]]);
      });
    // A coordinator that moves waits for the work that it has begun, and these tests hold that up until it gives up.
    if (['its commit', 'the start offset', 'routing'].includes(what))
      test.serial(`${title} ends if its coordinator moves`, (t) => {
        const { subject, resume, outcome } = start();
        subject.moveLeader(subject.log);
        resume();
        t.regex(String(outcome()), /^(UNAVAILABLE|NOT_LEADER)$/);
        // Committed leases whose response is lost last until their timeout.
        if (what !== 'its commit') t.deepEqual(subject.available(), [1]);
      });
    else
      test.serial(`${title} follows its coordinator, and gets the message once`, (t) => {
        const { subject, resume, outcome } = start();
        subject.moveLeader(subject.log);
        resume();
        t.deepEqual([outcome(), subject.available()], [1, []]);
      });
    if (kind !== 'indexed')
      test.serial(`${title} ends if its topic is recreated`, (t) => {
        const { subject, resume, outcome } = start();
        subject.recreateTopic();
        resume();
        t.is(outcome(), 'UNKNOWN_TOPIC');
        if (what !== 'a message') subject.publish();
        t.deepEqual(subject.available(), [1]);
      });
  }

for (const kind of ['partition', 'indexed'] as const) {
  test.serial(`a poll (${kind}) outlasts a new leader of its partition and an unrelated rule`, (t) => {
    const subject = new Subject(kind);
    const outcome = subject.start();
    subject.moveLeader(subject.topic.partitions[0] as PartitionId);
    addRule('deny', 'group', `not-${subject.name}`);
    subject.publish();
    t.is(outcome(), 1);
  });

  test.serial(`a poll (${kind}) ends if its queue is deleted`, (t) => {
    const subject = new Subject(kind);
    const outcome = subject.start();
    call({ call: 'dropQueue', name: subject.name });
    t.is(outcome(), 'UNKNOWN_QUEUE');
  });
}

test.serial('a poll that waits for its commit is empty if its queue is reset', (t) => {
  const subject = new Subject('partition');
  subject.publish();
  const resume = subject.delay('appended');
  const outcome = subject.start();
  // A connection would first count the reset's impact, which waits for the commit too.
  const { node, log, queue } = subject;
  const reset = { type: 'queueRequest', request: 0, ask: { call: 'resetQueue', queue, to: 'begin' } } as const;
  node.ask(queueCoordinatorAddress(node.id, log), reset, () => {});
  pass(100);
  resume();
  t.deepEqual([outcome(), subject.available()], [0, [1]]);
});

test.serial('a poll leaves the message to others if its login expires, and may be retried', (t) => {
  const subject = new Subject('partition');
  const outcome = subject.start();
  t.teardown(() => void Object.assign(workerLogin, { expiresAt: Number.MAX_SAFE_INTEGER }));
  workerLogin.expiresAt = 1;
  subject.publish();
  t.deepEqual([outcome(), subject.available()], ['UNAVAILABLE', [1]]);
});

test.serial('messages on their way to the connection go back if the group is denied', (t) => {
  const subject = new Subject('partition');
  subject.publish();
  const resume = delay('connection/', 'queueReply');
  const outcome = subject.start();
  addRule('deny', 'group', subject.name);
  resume();
  t.deepEqual([outcome(), subject.available()], ['GROUP_DENIED', [1]]);
});

test.serial('a poll that waits for the start offset does not bring back a deleted queue', (t) => {
  const subject = new Subject('undeclared');
  const resume = subject.delay('found');
  const outcome = subject.start();
  call({ call: 'dropQueue', name: subject.name });
  resume();
  t.deepEqual([outcome(), call({ call: 'listQueues', name: subject.name }).queues], ['UNKNOWN_QUEUE', []]);
});

test.serial('a poll that waits for the start offset does not undo a pause', (t) => {
  const subject = new Subject('undeclared');
  subject.publish();
  const resume = subject.delay('found');
  const outcome = subject.start({ ...subject.poll, waitMs: 100 });
  call({ call: 'defineQueue', name: subject.name, settings: { paused: true } });
  resume();
  t.is(outcome(), 0);
});

const enqueue = ({ queue, topic }: Subject): Request => ({
  call: 'enqueue',
  queue,
  messages: [{ ...content('job'), topic: topic.id }],
});
const settle = ({ queue }: Subject, action: 'ack' | 'release'): Request => ({
  call: 'settle',
  queue,
  owner: 'worker',
  settlements: [{ first: 0, last: 0, action }],
});

for (const [what, expected, change] of [
  ['is denied', 'TOPIC_DENIED', ({ name }: Subject) => addRule('deny', 'topic', name)],
  ['becomes read-only', 'TOPIC_DENIED', ({ name }: Subject) => writeAccess(documentKeys.topic(name), 'read-only')],
  ['is recreated', 'UNKNOWN_TOPIC', (subject: Subject) => subject.recreateTopic()],
] as const)
  test.serial(`an enqueue that waits for the replay writes nothing if its topic ${what}`, (t) => {
    const subject = new Subject('indexed');
    const resume = subject.reload();
    const outcome = subject.start(enqueue(subject));
    change(subject);
    resume();
    t.deepEqual([outcome(), subject.available()], [expected, []]);
  });

test.serial('an enqueue that is in the log is confirmed although its topic is denied', (t) => {
  const subject = new Subject('indexed');
  const resume = subject.delay('published');
  const outcome = subject.start(enqueue(subject));
  addRule('deny', 'topic', subject.name);
  resume();
  t.deepEqual([outcome(), subject.available()], ['ok', [1]]);
});

for (const [action, wait, expected, leased] of [
  ['ack', 'the replay', 'GROUP_DENIED', 1],
  ['ack', 'its commit', 'ok', 0],
  ['release', 'the replay', 'ok', 0],
] as const)
  test.serial(`a settlement (${action}) that waits for ${wait} gets ${expected} if the group is denied`, (t) => {
    const subject = new Subject('partition');
    subject.publish();
    t.is(subject.start()(), 1);
    const resume = wait === 'the replay' ? subject.reload() : subject.delay('appended');
    const outcome = subject.start(settle(subject, action));
    addRule('deny', 'group', subject.name);
    resume();
    t.is(outcome(), expected);
    t.like(call({ call: 'listQueues', name: subject.name }).queues, [{ leased }]);
  });

test.serial('an ack that waits for the replay does not apply to a recreated topic', (t) => {
  const subject = new Subject('partition');
  subject.publish();
  t.is(subject.start()(), 1);
  const resume = subject.reload();
  const outcome = subject.start(settle(subject, 'ack'));
  subject.recreateTopic();
  subject.publish();
  resume();
  t.deepEqual([outcome(), subject.available()], ['UNKNOWN_TOPIC', [1]]);
});

for (const [request, awaited] of [
  [{ call: 'purgeQueue' }, 'found'],
  [{ call: 'resetQueue', to: 'end' }, 'found'],
  [{ call: 'peekQueue', from: 0, messagesMax: 1 }, 'records'],
  [{ call: 'removeMessages', positions: [0] }, 'records'],
] as const)
  test.serial(`${request.call} is refused if the group is denied while it waits for the partition`, (t) => {
    const subject = new Subject('partition');
    subject.publish();
    const resume = subject.delay(awaited);
    const outcome = subject.start({ ...request, queue: subject.queue });
    addRule('deny', 'group', subject.name);
    resume();
    t.deepEqual([outcome(), subject.available()], ['GROUP_DENIED', [1]]);
  });

test.serial('a coordinator does not apply rules that are older than those of the sender', (t) => {
  const subject = new Subject('partition');
  const { node, log, queue } = subject;
  addRule('deny', 'group', subject.name);
  const version = node.metadata?.documents.version(AUTH_NAMESPACE) ?? 0;
  const sent = {
    type: 'queueRequest',
    request: 0,
    principal: { user: 'worker', address: '' },
    ask: { call: 'purgeQueue', queue },
  } as const;
  const responses = [version + 1, version - 1].map((rightsVersion) =>
    later((done) => node.ask(queueCoordinatorAddress(node.id, log), { ...sent, rightsVersion }, done))(),
  );
  t.like(responses, [{ type: 'queueReply' }, { fault: { code: 'GROUP_DENIED' } }]);
});

test.serial('a poll ends if the node of its coordinator is cut off', (t) => {
  const subject = new Subject('partition');
  const outcome = subject.start();
  const victim = subject.node.name;
  for (const { name } of cluster.nodes) {
    cluster.network.cut(victim, name);
    cluster.network.cut(name, victim);
  }
  t.is(outcome(), 'UNAVAILABLE');
  heal();
  subject.publish();
  t.deepEqual(subject.available(), [1]);
});

for (const kind of ['partition', 'indexed'] as const)
  for (const ending of ['its node stops', 'the worker disconnects'])
    test.serial(`${kind}: a lease that is on its way to a connection is released when ${ending}`, (t) => {
      const subject = new Subject(kind);
      const { otherNode } = subject;
      subject.start();
      const resume = delay('connection/', 'queueReply');
      subject.publish();
      pass(100);
      if (ending === 'its node stops') otherNode.stop(() => {});
      else subject.worker.leave(false);
      pass(1_000);
      resume();
      pass(3_000);
      heal();
      t.deepEqual(subject.available(), [1]);
    });
