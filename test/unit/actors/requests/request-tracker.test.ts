/** The request tracker's exactly-once completion, ordering under back-pressure and watch management. */

import test from 'ava';
import { IDLE_WATCH_BYTES } from '../../../../actors/connection-costs.ts';
import {
  type Numbered,
  type Refused,
  RequestTracker,
  type RequestTrackerMessage,
} from '../../../../actors/messaging/request-tracker.ts';
import type { Address, Context, Lease, Message, Sent } from '../../../../runtime/actor.ts';
import { fault } from '../../../../src/model/faults.ts';
import { HeapBudget } from '../../../../src/model/heap-account.ts';
import { id } from '../../../../src/model/ids.ts';

type Request = Message & Numbered;
const at = (name: string): Address<Request> => ({ node: id(1), name, incarnation: 0 });

/** A fake actor context whose mailboxes the test can mark as full. */
class World {
  readonly full = new Set<string>();
  readonly sent: string[] = [];
  readonly watched = new Set<string>();
  readonly wanted: RequestTrackerMessage[] = [];
  readonly settled: string[] = [];
  readonly tracker: RequestTracker;

  constructor(budget?: HeapBudget) {
    const context: Partial<Context<RequestTrackerMessage>> = {
      send: (to: Address<never>, message: Message): Sent => {
        if (this.full.has(to.name)) return 'full';
        this.sent.push(`${to.name} ${message.type}`);
        return 'sent';
      },
      whenWritable: (_: Address<never>, message: RequestTrackerMessage) => void this.wanted.push(message),
      watch: (address: Address<never>) => void this.watched.add(address.name),
      unwatch: (address: Address<never>) => void this.watched.delete(address.name),
    };
    const direct = { call: context.send, bind: (address: Address) => address };
    this.tracker = new RequestTracker({ ...context, ...direct } as Context<RequestTrackerMessage>, 0, budget);
  }

  ask(name: string, what: string, deadline = 1_000, lease?: Lease): number {
    const make = (request: number): Request =>
      lease === undefined ? { type: what, request } : { type: what, request, bytes: lease.bytes, lease };
    const settle = (answer: (Message & Numbered) | Refused): void => {
      const how = 'fault' in answer ? (answer as Refused).fault.code : answer.type;
      this.settled.push(`${what}: ${how}`);
    };
    return this.tracker.ask<Request, Message & Numbered>(at(name), make, settle, deadline);
  }

  down(name: string): void {
    const address: Address = { node: id(1), name, incarnation: 3 };
    this.tracker.receive({ type: 'down', address, reason: 'crashed' });
  }

  /** Makes a mailbox writable and notifies the waiters. */
  open(name: string): void {
    this.full.delete(name);
    for (const message of this.wanted.splice(0)) this.tracker.receive(message);
  }
}

function lease(): Lease & { released: number } {
  const one = {
    bytes: new Uint8Array(4),
    released: 0,
    retain: () => one,
    release: () => {
      one.released++;
    },
  };
  return one;
}

test('a reply completes its request once', (t) => {
  const world = new World();
  const request = world.ask('a', 'q');
  t.true(world.tracker.answered({ type: 'yes', request }));
  t.false(world.tracker.answered({ type: 'again', request }));
  t.deepEqual(world.settled, ['q: yes']);
});

test('messages queued for a full mailbox are sent in order', (t) => {
  const world = new World();
  world.full.add('a');
  for (const what of ['1', '2']) world.ask('a', what);
  world.tracker.tell(at('a'), { type: '3', request: 0 });
  world.ask('b', 'other');
  world.full.delete('a');
  world.ask('a', '4');
  t.deepEqual(world.sent, ['b other']);
  world.open('a');
  t.deepEqual(world.sent, ['b other', 'a 1', 'a 2', 'a 3', 'a 4']);
  t.is(world.wanted.length, 0);
});

test('a timeout yields TIMED_OUT if sent, or OVERLOADED and a released lease if not', (t) => {
  const world = new World();
  world.ask('a', 'sent', 100);
  world.full.add('b');
  const held = lease();
  world.ask('b', 'held', 200, held);
  world.ask('a', 'later', 300);
  t.is(world.tracker.nextDeadline, 100);
  world.tracker.tick(99);
  t.deepEqual(world.settled, []);
  world.tracker.tick(250);
  t.deepEqual(world.settled, ['sent: TIMED_OUT', 'held: OVERLOADED']);
  t.is(held.released, 1);
  t.is(world.tracker.nextDeadline, 300);
  world.open('b');
  t.false(world.sent.includes('b held'));
});

test('a terminated target fails its sent and queued requests and is watched again later', (t) => {
  const world = new World();
  const request = world.ask('a', 'sent');
  world.full.add('a');
  const [held, told] = [lease(), lease()];
  world.ask('a', 'held', 1_000, held);
  world.tracker.tell(at('a'), { type: 'told', request: 0, bytes: told.bytes, lease: told });
  world.ask('b', 'other');
  world.down('a');
  t.deepEqual(world.settled, ['sent: UNAVAILABLE', 'held: UNAVAILABLE']);
  t.deepEqual([held.released, told.released], [1, 1]);
  t.false(world.tracker.answered({ type: 'late', request }));
  world.watched.delete('a');
  world.ask('a', 'anew');
  t.true(world.watched.has('a'));
});

test('a request made from a failure callback stays pending', (t) => {
  const world = new World();
  world.tracker.ask<Request, Message & Numbered>(
    at('a'),
    (request) => ({ type: 'first', request }),
    () => world.ask('a', 'second'),
    1_000,
  );
  world.down('a');
  t.deepEqual(world.sent, ['a first', 'a second']);
  t.deepEqual(world.settled, []);
});

test('an alarm fires once unless cancelled', (t) => {
  const world = new World();
  let rung = 0;
  world.tracker.alarm(10, () => void rung++);
  world.tracker.forget(world.tracker.alarm(10, () => void rung++));
  world.tracker.tick(10);
  world.tracker.tick(20);
  t.is(rung, 1);
});

test('a cancelled request fails immediately and ignores a late reply', (t) => {
  const world = new World();
  const request = world.ask('a', 'poll');
  world.tracker.fail(request, fault('SHUTTING_DOWN', ''));
  t.deepEqual(world.settled, ['poll: SHUTTING_DOWN']);
  t.false(world.tracker.answered({ type: 'yes', request }));
});

test('idle peers are unwatched above the limit', (t) => {
  const world = new World();
  const open = world.ask('busy', 'q');
  for (let n = 0; n < 2_000; n++) world.tracker.answered({ type: 'yes', request: world.ask(`a${n}`, 'q') });
  t.true(world.watched.size < 1_100);
  t.true(world.watched.has('busy'));
  world.tracker.answered({ type: 'yes', request: open });
});

test('trackers share a budget for idle peers, and return it when they end', (t) => {
  const budget = new HeapBudget(100 * IDLE_WATCH_BYTES);
  const worlds = [new World(budget), new World(budget)];
  for (const world of worlds)
    for (let n = 0; n < 500; n++) world.tracker.answered({ type: 'yes', request: world.ask(`a${n}`, 'q') });
  t.deepEqual(
    worlds.map(({ watched }) => watched.size),
    [108, 8],
  );
  for (const world of worlds) {
    t.true(world.tracker.idle);
    world.ask('a400', 'last');
    world.down('a400');
    t.is(world.settled.at(-1), 'last: UNAVAILABLE');
    world.ask('a50', 'pending');
    world.tracker.end();
  }
  t.is(budget.bytes, 0);
});

test('an idle peer that has ended is forgotten, and returns its part of the budget', (t) => {
  const budget = new HeapBudget(100 * IDLE_WATCH_BYTES);
  const world = new World(budget);
  const names = Array.from({ length: 50 }, (_, index) => `partition/${index}`);
  for (const name of names) world.tracker.answered({ type: 'yes', request: world.ask(name, 'q') });
  for (const name of names) world.down(name);
  t.is(budget.bytes, 0);
  t.true(world.tracker.idle);
});
