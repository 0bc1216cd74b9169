/**
 * The same applications run on an untouched site, across a backup and restore, and across a switch to a standby and
 * back. Their clients must see the same everywhere. RECOVERY_SEED selects a seed, and RECOVERY_ONLY some applications.
 */

import { join } from 'node:path';
import type { ExecutionContext } from 'ava';
import test from 'ava';
import { SeededRandom } from '../../../../runtime/simulated/random.ts';
import { temporaryFolder } from '../../../support/backup/support.ts';
import { sized } from '../../../support/long.ts';
import { APPLICATIONS, lockOrderly, type Round } from '../../../support/recovery/applications.ts';
import { defineApps, defineLocal, defineShared } from '../../../support/recovery/definitions.ts';
import { type Site, startSite } from '../../../support/recovery/site.ts';
import { until } from '../../../support/until.ts';

const ROUNDS = 3;
const LOCK_MS = 60_000;
/** A coordinator logs acknowledgements within this time. */
const CHECKPOINT_MS = 200;
const SEEDS = sized(1, 20);
const NAMES = process.env.RECOVERY_ONLY?.split(',') ?? Object.keys(APPLICATIONS);

function roundsOf(random: SeededRandom): Round[] {
  let [sent, finished] = [0, 0];
  return Array.from({ length: ROUNDS }, (_, index) => {
    const values = Array.from({ length: 2 + random.below(11) }, () => `m${sent++}`);
    const isLast = index === ROUNDS - 1;
    const finishes = isLast ? sent - finished : 1 + random.below(sent - finished - 1);
    finished += finishes;
    return { index, values, finishes, finished, isLast };
  });
}

/** The choices of one seed, and what the untouched site shows in each round. */
class Scenario {
  readonly #nodes: number;
  readonly #rounds: ReadonlyMap<string, readonly Round[]>;
  readonly #partitions: number;
  readonly #expected: object[] = [];
  /** For each move, whether the copying begins before the round that precedes it. */
  readonly isEarly: readonly boolean[];
  /** The round after which the active site is lost. With every third seed, both switches are planned. */
  readonly forcedRound: number;

  constructor(seed: number, nodes: number) {
    const random = new SeededRandom(seed);
    this.#nodes = nodes;
    this.forcedRound = (seed + 2) % ROUNDS;
    this.#rounds = new Map(Object.keys(APPLICATIONS).map((name) => [name, roundsOf(random)]));
    this.#partitions = 1 + random.below(5);
    this.isEarly = [random.next() < 0.5, random.next() < 0.5];
  }

  async start(t: ExecutionContext): Promise<Site> {
    const site = await startSite(this.#nodes, temporaryFolder(t));
    t.teardown(() => site.cluster.stop());
    return site;
  }

  async startPrimary(t: ExecutionContext): Promise<Site> {
    const site = await this.start(t);
    await defineLocal(site);
    // A mirror's copies then get other ids than their sources.
    for (const action of ['create', 'delete']) await site.run(['topic', action, 'scratch']);
    await defineShared(site, this.#partitions);
    await defineApps(site);
    return site;
  }

  /** Plays the untouched site, unless another test has. */
  async learn(t: ExecutionContext): Promise<void> {
    if (this.#expected.length === ROUNDS) return;
    const site = await this.startPrimary(t);
    for (let round = 0; round < ROUNDS; round++) this.#expected[round] = await this.#play(t, site, round);
    await site.cluster.stop();
  }

  async check(t: ExecutionContext, site: Site, round: number): Promise<void> {
    t.deepEqual(await this.#play(t, site, round), this.#expected[round], `round ${round}`);
  }

  async #play(t: ExecutionContext, site: Site, round: number): Promise<object> {
    t.timeout(600_000);
    const seen: Record<string, unknown> = {};
    const failures: string[] = [];
    await Promise.all(
      NAMES.map(async (name) => {
        const playing = APPLICATIONS[name]?.(site, this.#rounds.get(name)?.[round] as Round);
        seen[name] = await playing?.catch(({ stack }) => failures.push(`${name}: ${stack}`));
      }),
    );
    for (const { log } of site.cluster.nodes) failures.push(...(log.match(/.*"level":"error".*/g) ?? []));
    t.deepEqual(failures, [], `round ${round}`);
    // Each site chooses its own storage.
    const shared = (key: string, value: unknown): unknown => (key === 'tiered' ? undefined : value);
    return { ...seen, configuration: JSON.parse(await site.run(['export', '--json']), shared) };
  }
}

async function throughBackups(t: ExecutionContext, scenario: Scenario): Promise<void> {
  await scenario.learn(t);
  const target = join(temporaryFolder(t), 'backups');
  let site = await scenario.startPrimary(t);
  for (const [round, isEarly] of scenario.isEarly.entries()) {
    if (isEarly) await site.run(['backup', 'create', '--to', target]);
    await scenario.check(t, site, round);
    const lockedAt = Date.now();
    t.true(await lockOrderly(site, 'holder', `round-${round}`));
    await site.run(['backup', 'create', '--to', target]);
    await site.run(['backup', 'prune', '--from', target, '--keep', '1']);
    await site.cluster.stop();
    site = await scenario.start(t);
    await site.run(['backup', 'restore', '--from', target]);
    const isTaken = await lockOrderly(site, 'rival', `round-${round}`);
    t.true(!isTaken || Date.now() > lockedAt + LOCK_MS, 'a restored lock holds until it expires');
  }
  await scenario.check(t, site, ROUNDS - 1);
}

/** Kills the active site once its last state is copied, so that no work repeats. It returns after the promotion. */
async function promoteAfterLoss(t: ExecutionContext, { cluster }: Site, standby: Site): Promise<void> {
  await using client = await standby.native('admin');
  const { mirrors } = client.admin();
  const quietAt = Date.now() + CHECKPOINT_MS;
  await until(() => mirrors.status('other'), {
    accept: ({ lagRecords, stateAt }) => lagRecords === 0 && Number(stateAt) > quietAt,
  });
  // This also copies the group offsets once more.
  t.true((await mirrors.verify('other')).equal);
  await Promise.all(cluster.nodes.map(({ id }) => cluster.kill(id)));
  const { complete, topics } = await mirrors.promote('other', { force: true });
  t.deepEqual([complete, topics.filter(({ missing }) => missing > 0)], [false, []]);
  await Promise.all(cluster.nodes.map(({ id }) => cluster.restart(id)));
}

async function throughMirrors(t: ExecutionContext, scenario: Scenario): Promise<void> {
  await scenario.learn(t);
  let [active, passive] = await Promise.all([scenario.startPrimary(t), scenario.start(t)]);
  await defineLocal(passive);
  for (const [round, isEarly] of scenario.isEarly.entries()) {
    const follow = () => passive.run(['mirror', round === 0 ? 'create' : 'reverse', 'other', ...active.asSource]);
    if (isEarly) await follow();
    await scenario.check(t, active, round);
    if (!isEarly) await follow();
    await until(async () => /amqp\.team.*team\.mqtt/s.test(await passive.run(['topic', 'list'])));
    await defineApps(passive);
    if (round === scenario.forcedRound) await promoteAfterLoss(t, active, passive);
    else t.regex(await passive.run(['mirror', 'promote', 'other', '--idle', '1ms']), /Nothing is missing/);
    [active, passive] = [passive, active];
  }
  await scenario.check(t, active, ROUNDS - 1);
}

function declare(seed: number, nodes: number): void {
  const scenario = new Scenario(seed, nodes);
  const where = `seed ${seed}, ${nodes === 1 ? 'one node' : 'three nodes with TLS'}`;
  test.serial(`applications continue after a restore: ${where}`, throughBackups, scenario);
  test.serial(`applications continue on a standby and back: ${where}`, throughMirrors, scenario);
}

const first = Number(process.env.RECOVERY_SEED ?? 1);
for (let at = 0; at < SEEDS; at++) declare(first + at, 1);
declare(first, 3);
