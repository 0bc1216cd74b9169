/** One seed: rounds in which users configure routes, lose rights, and go on writing and reading. */
import { setTimeout as sleep } from 'node:timers/promises';
import type { RunningNode } from '../../../../src/node.ts';
import { CONFIGURING, DEFERRING, fetchAll, type Operation, USING, write } from './operations.ts';
import { ADMIN, type Place, type Right } from './oracle.ts';
import type { User } from './user.ts';
import { nameOf, ruleFor, splitEntry, World } from './world.ts';

const ROUNDS = 2;
/** Time for the broker's own work. If it is too short, the test only sees less. */
const SETTLE_MS = 40;

const FOCUS = [
  'mapMqttName',
  'mapExchange',
  'defineExpiringQueue',
  'declareExpiringAmqpQueue',
  'bindAmqpQueue',
  'leaveWill',
  'scheduleNative',
  'defineWorkQueue',
];

type Use = [user: string, right: Right];

async function perform(world: World, operations: Readonly<Record<string, Operation>>, count: number): Promise<void> {
  for (let step = 0; step < count; step++) {
    const user = world.pick(world.users.filter((one) => !world.gone.has(one)));
    const [name, operation] = world.pick(Object.entries(operations));
    world.steps.push(`${user.name}: ${name}`);
    await operation(world, user).catch((error) => world.steps.push(`  refused: ${error.message}`));
  }
}

/** The rights that routes and pending messages rely on. Taking away any other would show little. */
function rightsInUse({ oracle, pending }: World, firstRoute = 0, firstPending = 0): Use[] {
  const entries = [
    ...oracle.routes.slice(firstRoute).flatMap(({ user, from, to }) => [`${user} read ${from}`, `${user} write ${to}`]),
    ...pending
      .slice(firstPending)
      .flatMap(({ marker }) => oracle.written.get(marker) ?? [])
      .map(({ writer, place }) => `${writer} write ${place}`),
  ];
  return [...new Set(entries)].map(splitEntry).filter(([user, right]) => user !== ADMIN && oracle.may(user, right));
}

/** Seeds take turns in using one feature for certain, and return the rights that it relies on. */
async function useFeature(world: World, seed: number): Promise<Use[]> {
  const name = FOCUS[seed % FOCUS.length] as string;
  const operation = { ...CONFIGURING, ...DEFERRING }[name] as Operation;
  for (const user of world.users) {
    const before = [world.oracle.routes.length, world.pending.length] as const;
    world.steps.push(`${user.name}: ${name}`);
    const uses = await operation(world, user).then(
      () => rightsInUse(world, ...before),
      () => [],
    );
    if (uses.length > 0) return uses;
  }
  return [];
}

/** The oracle learns of a loss after the broker, and of a gain before it, so that it never allows too little. */
async function changeRights(world: World, uses: readonly Use[]): Promise<void> {
  if (uses.length === 0) return;
  const { oracle } = world;
  const access = (await world.admin.native()).access();
  const [name, right] = world.pick(uses);
  const user = world.users.find((one) => one.name === name) as User;
  const entry = `${name} ${right}`;
  const change = world.pick(['remove', 'remove', 'remove', 'deny', 'deny', 'mode', 'ban', 'delete', 'grant']);
  const isFinal = (change === 'ban' || change === 'delete') && world.gone.size === 0;
  world.steps.push(`${change}: ${entry}`);
  if (change === 'mode' && right.includes(' topic ')) {
    const place = right.slice(right.indexOf(' ') + 1) as Place;
    if ([...oracle.rights.blocked].some((blocked) => blocked.endsWith(place))) return;
    await access.setTopicMode(nameOf(place), right.startsWith('read') ? 'write-only' : 'read-only');
    oracle.change('blocked', right, true);
  } else if (change === 'deny' || (world.owned.has(entry) && !isFinal)) {
    await access.addRules([{ ...ruleFor(name, right), effect: 'deny' }]);
    oracle.change('denied', entry, true);
  } else if (change === 'grant') {
    oracle.change('allowed', entry, true);
    await world.setRight(name, right, true);
  } else if (isFinal) {
    world.gone.add(user);
    if (change === 'ban') await access.ban({ type: 'user', name });
    else await world.deleteUser(name);
    oracle.change('banned', name, true);
  } else {
    await world.setRight(name, right, false);
    oracle.change('allowed', entry, false);
  }
}

async function releasePending(world: World): Promise<void> {
  for (const { marker, release } of world.pending.splice(0)) {
    const written = world.oracle.written.get(marker);
    if (written !== undefined) written.since = world.oracle.now;
    world.steps.push(`due: ${marker}`);
    await release().catch((error) => world.steps.push(`  refused: ${error.message}`));
  }
}

/** Sends a record down every route. */
async function writeEverywhere(world: World): Promise<void> {
  for (const place of [...world.topics, ...world.names, ...world.exchanges])
    await write(world, world.admin, place)?.catch((error) =>
      world.steps.push(`admin: ${place} refused: ${error.message}`),
    );
}

async function inspectTopics(world: World): Promise<void> {
  for (const { name } of await world.existingTopics(await world.admin.native()))
    world.watch(`topic ${name}`)(await fetchAll(world.admin, name));
}

/** The administrator listens everywhere, so that a stray record is seen even if no user asks for it. */
async function listenEverywhere(world: World): Promise<void> {
  for (const name of world.names) {
    const wire = await world.admin.mqtt();
    wire.socket.on('data', world.watch(name, world.admin));
    await wire.subscribe(`${nameOf(name)}/#`, { qos: 0 });
  }
}

async function drainQueue(world: World): Promise<void> {
  const queue = world.queues[1] as Place;
  const see = world.watch(queue, world.admin);
  const channel = await world.admin.channel();
  await channel.assertQueue(nameOf(queue));
  await channel.consume(nameOf(queue), (message) => see(message?.content), { noAck: true });
}

async function play(world: World, seed: number): Promise<void> {
  await listenEverywhere(world);
  const focus = await useFeature(world, seed);
  for (let round = 0; round < ROUNDS; round++) {
    await perform(world, CONFIGURING, round === 0 ? 4 : 6);
    await perform(world, DEFERRING, 2);
    await perform(world, USING, 3);

    await changeRights(world, round === 0 ? focus : rightsInUse(world));
    await changeRights(world, rightsInUse(world));
    await releasePending(world);
    await writeEverywhere(world);
    await perform(world, USING, 5);
    await sleep(SETTLE_MS);
    await inspectTopics(world);
  }
  await drainQueue(world);
  const access = (await world.admin.native()).access();
  for (const right of world.oracle.rights.blocked) {
    world.oracle.change('blocked', right, false);
    await access.setTopicMode(right.split(' ')[2] as string, 'read-write');
  }
  await inspectTopics(world);
}

export async function runSeed(node: RunningNode, seed: number): Promise<World> {
  const world = await World.create(node, seed);
  try {
    await play(world, seed);
    await world.close();
    return world;
  } finally {
    // After an error, open clients would keep the test from ending and reporting it.
    await Promise.all([world.admin, ...world.users].map((user) => user.close()));
  }
}
