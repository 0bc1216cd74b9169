/**
 * Keyed actors whose handlers are slow, fail, or publish what is refused, with floods, repeated requests, alarms and
 * operators' changes. Commits fail and the process restarts at seeded moments, while the test decides when a handler ends.
 * Topics refuse writes for a while. With odd seeds, failing messages have no limit of attempts, and an operator skips them.
 */
import { setImmediate } from 'node:timers/promises';
import test from 'ava';
import { SeededRandom } from '../../../runtime/simulated/random.ts';
import { REQUEST_ID } from '../../../src/model/components/actor-requests.ts';
import { fault } from '../../../src/model/faults.ts';
import { defineActors, type KeyedActor, UnrecoverableError } from '../../../src/plugins/index.ts';
import { sized } from '../../support/long.ts';
import { ActorWorld } from '../../support/plugins/actor-world.ts';

const HOUR = 3_600_000;
const { ACTOR_SEED } = process.env;
const SEEDS = ACTOR_SEED ? [Number(ACTOR_SEED)] : [...Array(sized(8, 300)).keys()];
const KINDS = ['quick', 'quick', 'quick', 'slow', 'flaky', 'alarm', 'ask', 'ask', 'final', 'refused', 'poison'];
const SUCCEEDING = ['quick', 'slow', 'flaky', 'alarm', 'ask'];
const [INBOX, REPLY] = ['plugin.box.inbox', 'plugin.box.inbox.reply'];

type State = { count: number };
type Order = { id: number; key: string; kind: string };

async function simulate(seed: number) {
  const random = new SeededRandom(seed);
  const pick = <T>(list: readonly T[]) => list[random.below(list.length)] as T;
  const running: (() => void)[] = [];
  let isDraining = false;
  const wait = () => (isDraining ? undefined : new Promise<void>((resolve) => running.push(resolve)));
  const handle = ({ id, kind }: Order, self: KeyedActor<State>) => {
    self.state.count++;
    self.publish({ topic: 'handled', value: `${self.key} ${id}` });
    if (kind === 'poison' || (kind === 'flaky' && self.attempt < 3)) throw new Error(kind);
    if (kind === 'final') throw new UnrecoverableError('refused');
    if (kind === 'refused') self.publish({ topic: 'handled', partition: 99, value: 'refused' });
    if (kind === 'alarm' && self.alarms.length < 90) self.setAlarm(id % 900, { name: String(id) });
    else if (kind === 'alarm') self.publish({ topic: 'fired', value: String(id) });
    if (kind === 'ask') self.reply(self.state.count);
  };
  const plugin = defineActors({
    name: 'box',
    partitions: 2,
    retry: { backoff: '100ms..1s', ...(seed % 2 === 0 && { deliveriesMax: 5 }) },
    concurrency: 1 + random.below(4),
    initial: () => ({ count: 0 }),
    receive(message, self) {
      const order = message.json() as Order;
      const isSlow = order.kind === 'slow' || (order.kind !== 'quick' && order.id % 4 === 0);
      return isSlow ? Promise.resolve(wait()).then(() => handle(order, self)) : handle(order, self);
    },
    async alarm(self, name) {
      if (Number(name) % 3 === 0) await wait();
      if (Number(name) % 2 === 0 && self.attempt === 1) throw new Error('failed');
      self.publish({ topic: 'fired', value: name });
    },
  });
  const world = await new ActorWorld(plugin).start();
  world.fault = () => (['before', 'after'] as const)[random.below(30)];
  const orders: Order[] = [];
  const send = (order: Order) => {
    const { id, kind, key } = order;
    const headers = kind === 'ask' ? { 'reply-to': REPLY, 'correlation-id': String(id), [REQUEST_ID]: `r${id}` } : {};
    world.append({ topic: INBOX, key, headers, value: JSON.stringify(order) });
  };
  const add = (key: string, kind: string) => {
    const order = { id: orders.length, key, kind, padding: 'x'.repeat(random.below(8) === 0 ? 20_000 : 10) };
    orders.push(order);
    send(order);
  };
  const skips = new Map<string, string>();
  /** Each key has one skip under way, so that none hits a later message. */
  const skipHopeless = () => {
    const replies = world.broker.published.filter(({ topic }) => topic === REPLY);
    const answered = new Set([undefined, ...replies.map((reply) => reply.header('correlation-id'))]);
    for (const { key, retry } of world.actors()) {
      if (!/poison|not 99/.test(String(retry?.error)) || !answered.has(skips.get(key))) continue;
      skips.set(key, `skip ${key} ${world.elapsedMs}`);
      const headers = { 'reply-to': REPLY, 'correlation-id': String(skips.get(key)) };
      world.append({ topic: 'plugin.box.control', key, headers, value: '{"op":"skip"}' });
    }
  };
  const repeats: Order[] = [];
  for (let tick = 0; tick < 120; tick++) {
    world.elapsedMs += 100;
    const key = `key-${random.below(6)}`;
    for (let count = random.below(4); count > 0; count--) add(`key-${random.below(6)}`, pick(KINDS));
    if (random.below(30) === 0) for (let count = 0; count < 500; count++) add(key, 'quick');
    const earlier = orders[random.below(orders.length + 1)];
    if (earlier?.kind === 'ask') {
      repeats.push(earlier);
      send(earlier);
    }
    if (random.below(10) === 0) world.append({ topic: 'plugin.box.control', key, value: '{"op":"migrate"}' });
    if (random.below(25) === 0) await world.start();
    if (random.below(15) === 0)
      world.refusals.set(pick(['handled', 'fired', 'plugin.box.dlq']), fault('UNAVAILABLE', 'down'));
    if (random.below(5) === 0) world.refusals.clear();
    if (seed % 2 === 1 && tick % 3 === 0) skipHopeless();
    for (let steps = random.below(12); steps > 0; steps--)
      if (random.below(3) > 0) await world.run(pick(world.partitions), 1 + random.below(300));
      else await setImmediate(running.splice(random.below(running.length + 1), 1)[0]?.());
  }
  isDraining = true;
  world.refusals.clear();
  for (const resolve of running) resolve();
  for (let round = 0; round < 500 && (round < 3 || world.actors().some((one) => one.waiting || one.alarms)); round++) {
    if (seed % 2 === 1) skipHopeless();
    await world.settle(await setImmediate(1_000));
  }
  return { world, orders, repeats };
}

test.serial('each message takes effect once and in the order of its key, whatever its neighbours do', async (t) => {
  for (const seed of SEEDS) {
    const replay = `ACTOR_SEED=${seed} npx ava test/simulation/plugins/actor-mailboxes.test.ts`;
    const { world, orders, repeats } = await simulate(seed);
    const idsOf = (kinds: string[], key?: string) =>
      orders.flatMap((order) => (kinds.includes(order.kind) && (key ?? order.key) === order.key ? order.id : []));
    const ascending = (ids: unknown[]) => ids.map(Number).sort((one, other) => one - other);
    const replies = new Map();
    for (const reply of world.broker.published.filter(({ topic }) => topic === REPLY)) {
      const id = Number(reply.header('correlation-id'));
      replies.set(id, [...(replies.get(id) ?? []), reply.json()]);
    }
    for (const key of new Set(orders.map((order) => order.key))) {
      const expected = idsOf(SUCCEEDING, key);
      const handled = world.texts('handled').filter((text) => text.startsWith(`${key} `));
      t.deepEqual(
        handled.map((text) => Number(text.split(' ')[1])),
        expected,
        replay,
      );
      t.is(world.actors<State>().find((actor) => actor.key === key)?.state.count ?? 0, expected.length, replay);
      for (const id of idsOf(['ask'], key)) {
        const asked = 1 + repeats.filter((order) => order.id === id).length;
        t.deepEqual(replies.get(id), Array(asked).fill(expected.indexOf(id) + 1), replay);
      }
    }
    t.deepEqual(ascending(world.texts('fired')), idsOf(['alarm']), replay);
    const dead = world.texts('plugin.box.dlq').map((text) => JSON.parse(text).id);
    t.deepEqual(ascending(dead), idsOf(['final', 'refused', 'poison']), replay);
    await world.settle(2 * HOUR);
    t.true(world.storedKeys.length <= 8, `kept replies have expired; ${replay}`);
    for (const { id } of world.partitions) t.is(world.broker.offsets.get(id) ?? 0, world.broker.log(id).length, replay);
  }
});
