/** What an unavailable partition of an ordered topic does to the others, in a simulated cluster. */
import assert from 'node:assert/strict';
import test from 'ava';
import { type BatcherResponse, batcherAddress } from '../../../actors/batcher/contract.ts';
import { type QueueCoordinatorResponse, queueCoordinatorAddress } from '../../../actors/queue-coordinator/contract.ts';
import type { Address, Message } from '../../../runtime/actor.ts';
import { VHOST_TOPIC_MARK } from '../../../src/model/amqp/mapping.ts';
import { id, type NodeId, type TopicId } from '../../../src/model/ids.ts';
import { MIB } from '../../../src/model/limits.ts';
import { coordinatorOfScope } from '../../../src/model/queues/queue.ts';
import type { QueueReply, SingleQueueRequest } from '../../../src/requests/calls/queues.ts';
import { content, valuesOf } from '../../support/delivery/queue-node.ts';
import { Scenario } from '../../support/replication/scenario.ts';

const QUEUE = { name: 'work' };
const COORDINATOR = coordinatorOfScope(QUEUE.name);

/** A topic of three partitions. The queue, the partition that will fail and the other two are on one node each. */
class Outage {
  readonly scenario = new Scenario();
  readonly #home: NodeId;
  readonly victim: NodeId;
  readonly #topic: TopicId;

  constructor(failing: number) {
    const { scenario } = this;
    this.#home = scenario.cluster.state.groupOf(COORDINATOR)?.leader as NodeId;
    this.victim = id((this.#home % 3) + 1);
    const replicas = [0, 1, 2].map((index) => [index === failing ? this.victim : (this.victim % 3) + 1]);
    scenario.createTopic('ordered', replicas, { amqpExchange: VHOST_TOPIC_MARK });
    scenario.wait(500);
    this.#topic = scenario.node(this.#home).metadata?.topic('ordered')?.id as TopicId;
    this.#call({ call: 'declareQueue', queue: QUEUE, settings: { leaseMs: 600_000 } });
    this.#call({ call: 'bind', queue: QUEUE, topic: this.#topic });
  }

  /** Returns false if the message was not confirmed within 10 s. */
  publish(value: string, partition: number, node = this.#home): boolean {
    const messages = [{ ...content(value), topic: this.#topic, partition }];
    const response = this.#ask(batcherAddress(node, 0), { type: 'publish', messages }) as BatcherResponse;
    return response.type === 'published' && response.outcomes.every((outcome) => 'offset' in outcome);
  }

  receive(waitMs: number): string[] {
    this.scenario.wait(waitMs);
    const reply = this.#call({ call: 'acquire', queue: QUEUE, messagesMax: 10, bytesMax: MIB, waitMs: 50 });
    const values = reply.call === 'acquire' ? valuesOf(reply.messages) : [];
    // A reply does not wait for records that have left the cache.
    return values.length === 0 ? [] : [...values, ...this.receive(0)];
  }

  begin(): void {
    this.scenario.node(this.victim).crash('process');
  }

  /** The coordinator no longer hears from the partition that will fail. */
  cut(): void {
    this.scenario.cluster.network.cut(`n${this.victim}`, `n${this.#home}`);
  }

  #call(ask: SingleQueueRequest): QueueReply {
    const to = queueCoordinatorAddress(this.#home, COORDINATOR);
    const response = this.#ask(to, { type: 'queueRequest', ask }) as QueueCoordinatorResponse;
    assert(response.type === 'queueReply', JSON.stringify(response));
    return response.reply;
  }

  #ask(to: Address<never>, message: Message & Record<string, unknown>): Message {
    const responses: Message[] = [];
    this.scenario.node(to.node).ask(to as Address, message, (response) => responses.push(response));
    this.scenario.until(() => responses.length > 0);
    return responses[0] as Message;
  }
}

/** Partition 1 fails with a confirmed message that has not reached the coordinator. */
function failWithUnread(): Outage {
  const outage = new Outage(1);
  assert(outage.publish('warm-up', 1, outage.victim));
  assert.deepEqual(outage.receive(100), ['warm-up']);
  outage.cut();
  assert(outage.publish('first', 1, outage.victim));
  outage.begin();
  assert(outage.publish('second', 2));
  return outage;
}

test('a partition whose confirmed messages are all routed does not hold up the others', (t) => {
  const outage = new Outage(1);
  t.true(outage.publish('first', 1) && outage.publish('second', 2));
  t.deepEqual(outage.receive(100), ['first', 'second']);
  outage.begin();
  outage.scenario.wait(2_000);
  t.true(outage.publish('third', 2) && outage.publish('fourth', 0));
  t.deepEqual(outage.receive(200), ['third', 'fourth']);
});

test('later messages wait for a partition that returns in time', (t) => {
  const outage = failWithUnread();
  t.deepEqual(outage.receive(10_000), []);
  outage.scenario.heal();
  t.deepEqual(outage.receive(1_000), ['first', 'second']);
});

test('after 20 s the others go on, and the unread messages arrive when their partition returns', (t) => {
  const outage = failWithUnread();
  t.deepEqual(outage.receive(24_000), ['second']);
  t.true(outage.scenario.logged(/ordering goes on without a partition/));
  outage.scenario.heal();
  t.deepEqual(outage.receive(1_000), ['first']);
});

test('publishers wait 20 s for partition 0, and then go on in their own order', (t) => {
  const outage = new Outage(0);
  t.true(outage.publish('first', 1));
  outage.begin();
  t.false(outage.publish('second', 1));
  outage.scenario.wait(12_000);
  t.true(outage.publish('third', 1));
  t.deepEqual(outage.receive(1_000), ['first', 'second', 'third']);
  outage.scenario.heal();
  t.true(outage.publish('fourth', 2) && outage.publish('fifth', 1));
  t.deepEqual(outage.receive(200), ['fourth', 'fifth']);
});
