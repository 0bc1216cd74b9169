/** Which changes of subscriptions share a command, and when retained messages wait for their store. */
import test from 'ava';
import type { PushConnection } from '../../../../actors/connection/push-connection.ts';
import { Pipeline } from '../../../../actors/mqtt/pipeline.ts';
import { RetainedGate } from '../../../../actors/mqtt/retained-gate.ts';
import type { NewMessage } from '../../../../src/model/message.ts';

/** `+FILTER` subscribes, and anything else publishes. Returns the work in the order in which it runs. */
function run(packets: readonly string[]): string[] {
  const work: string[] = [];
  const pipeline = new Pipeline({
    rightsVersion: 0,
    client: 'client',
    deny: () => null,
    publish(messages, receiver) {
      work.push(`${messages.length} messages`);
      receiver.published(messages.map(() => ({ handle: '' })));
    },
    command(command, done) {
      work.push(`${command.op === 'changes' && command.changes.length} changes`);
      done(null);
    },
    relay: () => undefined,
    passRetained: () => undefined,
    respond: () => undefined,
  });
  for (const name of packets) {
    const filters = [{ filter: name.slice(1), options: 0, refusal: 0 }];
    if (name[0] === '+') pipeline.addChange({ op: 'subscribe', packetId: 1, subscriptionId: 0, filters }, 20);
    else pipeline.add('publish', { response: 'none', packetId: 0, name, message: {} as NewMessage, outcome: 0 }, 20);
  }
  pipeline.checkInvariants();
  pipeline.advance();
  return work;
}

test('3,000 pipelined SUBSCRIBEs take four commands', (t) => {
  t.is(run(Array.from({ length: 3_000 }, (_, index) => `+home/${index}`)).length, 4);
});

test('a SUBSCRIBE passes waiting messages unless it matches one', (t) => {
  t.deepEqual(run(['+a', 'x/1', '+b', 'y', '+c']), ['3 changes', '2 messages']);
  t.deepEqual(run(['+a', 'x/1', '+$share/g/x/#', '+c']), ['1 changes', '1 messages', '2 changes']);
});

test('retained messages wait for the store once a window of them is unconfirmed', (t) => {
  const answers: ((reply: object) => void)[] = [];
  const link = { request: (_request: object, done: (reply: object) => void) => answers.push(done) };
  const gate = new RetainedGate();
  let passed = 0;
  const publish = (): void =>
    gate.pass(
      link as unknown as PushConnection,
      undefined,
      { stored: 1_000, claims: [], relayed: () => [] },
      () => passed++,
      1_000_000,
    );
  for (let stage = 0; stage < 3; stage++) publish();
  t.deepEqual([passed, answers.length], [2, 1]);
  answers[0]?.({ call: 'queueCommand', result: {} });
  publish();
  t.deepEqual([passed, answers.length], [4, 1]);
});

test('a gate learns without waiting that the store is nearly full, and then claims each name', (t) => {
  const answers: ((reply: object) => void)[] = [];
  const link = {
    request: (_request: object, done: (reply: object) => void) => answers.push(done),
    context: { monotonic: () => 0 },
  } as unknown as PushConnection;
  const gate = new RetainedGate();
  let passed = 0;
  const publish = (): void =>
    gate.pass(link, undefined, { stored: 1, claims: [['a', 0]], relayed: () => [] }, () => passed++, 1_000_000);
  publish();
  publish();
  t.deepEqual([passed, answers.length], [2, 1]);
  answers[0]?.({ call: 'queueCommand', result: { wantsClaims: true } });
  publish();
  t.deepEqual([passed, answers.length], [2, 2]);
});
