/** Runs seeded applications on Callboard and on RabbitMQ in lockstep, and compares what they observe after each step. */
import { setTimeout as sleep } from 'node:timers/promises';
import { isDeepStrictEqual } from 'node:util';
import { connect } from 'amqplib';
import type { TestNode } from '../../../src/testing/test-node.ts';
import { until } from '../../support/until.ts';
import { Application, scriptOf } from './amqp-script.ts';
import { deploy } from './deployment.ts';
import { startRabbitmq } from './rabbitmq-cluster.ts';
import type { Run } from './stage.ts';

const STEPS = 60;
const AGREEMENT_MS_MAX = 8_000;
const POLL_MS = 60;
/** A restarted node takes its leaderships back after 30 s. */
const LEADERS_RETURN_MS = 35_000;

/** Returns the observations once they are equal and have stopped changing, or else the last ones. */
async function observeAll(applications: readonly Application[]): Promise<object[]> {
  const deadline = performance.now() + AGREEMENT_MS_MAX;
  for (let before: object | undefined; ; await sleep(POLL_MS)) {
    const isLast = performance.now() > deadline;
    const counts = await Promise.all(applications.map((application) => application.count()));
    const seen = applications.map((application, index) => ({ ...application.seen, ...counts[index] }));
    if (isLast || seen.every((one) => isDeepStrictEqual(one, before))) {
      for (const application of applications) application.seen = {};
      return seen;
    }
    before = seen[0];
  }
}

/** Yields between the parts of the script. Adds the transcript to `differences` if the brokers disagree. */
async function* compare(seed: number, ports: readonly number[], parts: number, differences: string[]) {
  const script = scriptOf(seed, STEPS);
  const transcript = [`SEED=${seed} ${JSON.stringify(script.args)}`];
  const connections = await Promise.all(
    ports.map((port) => connect({ hostname: '127.0.0.1', port }, { noDelay: true })),
  );
  const applications = await Promise.all(connections.map((connection) => Application.start(connection, script)));
  for (const [index, step] of script.steps.entries()) {
    if (index > 0 && index % Math.ceil(STEPS / parts) === 0) yield transcript.push('restart');
    await Promise.all(applications.map((application) => application.run(step)));
    const [ours, theirs] = await observeAll(applications);
    transcript.push(`${JSON.stringify(step)} -> ${JSON.stringify(theirs)}`);
    if (isDeepStrictEqual(ours, theirs)) continue;
    differences.push([...transcript, `but on Callboard -> ${JSON.stringify(ours)}`].join('\n  '));
    break;
  }
  await Promise.allSettled(connections.map((connection) => connection.close()));
}

/**
 * Returns a transcript for each seed that shows a difference.
 * @param ports Callboard's, and then RabbitMQ's.
 * @param restarts run between the steps, while the workers hold their messages.
 */
export async function compareSeeds(
  seeds: readonly number[],
  ports: readonly number[],
  restarts: readonly (() => Promise<unknown>)[],
): Promise<string[]> {
  const differences: string[] = [];
  const runs = seeds.map((seed) => compare(seed, ports, restarts.length + 1, differences));
  for (const restart of [...restarts, null]) {
    await Promise.all(runs.map((run) => run.next()));
    await restart?.();
  }
  return differences;
}

async function restartNode(node: TestNode): Promise<void> {
  await node.stop();
  await node.start();
  const url = `http://127.0.0.1:${node.settings['admin.port']}/health/in-sync`;
  await until('the node is in sync', async () => (await fetch(url)).ok, { retryErrors: true });
  await sleep(LEADERS_RETURN_MS);
}

/** The applications use node 1, and the others are restarted in turn. SEED is the first seed, and SEEDS their number. */
export async function compareWithRabbitmq(options: Run): Promise<void> {
  const { SEED = 1, SEEDS = 40 } = process.env;
  const seeds = Array.from({ length: Number(SEEDS) }, (_, index) => Number(SEED) + index);
  const rabbitmq = await startRabbitmq(options, options.nodes);
  try {
    const deployment = await deploy(options.nodes);
    const ports = [deployment.ports('amqp.port')[0] as number, rabbitmq.port];
    const restarts = deployment.nodes
      .slice(1)
      .map((node) => () => Promise.all([restartNode(node), rabbitmq.restart(node.id)]));
    const differences = await compareSeeds(seeds, ports, restarts).finally(deployment.stop);
    for (const transcript of differences) options.say(transcript);
    if (differences.length > 0) throw new Error(`${differences.length} of ${seeds.length} seeds differ from RabbitMQ`);
  } finally {
    await rabbitmq.stop();
  }
}
