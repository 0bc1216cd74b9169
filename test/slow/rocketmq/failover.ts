/**
 * `npm run test:long -- rocketmq`: kills each of three nodes in turn while Java and Go clients with default options send and
 * consume. Fails if a push, orderly or POP consumer misses an acknowledged message, and prints each client's longest pause.
 */
import { homedir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import type { Readable } from 'node:stream';
import { setTimeout as sleep } from 'node:timers/promises';
import { deployRocketmq } from '../../support/rocketmq/deployment.ts';
import { goCommand, javaCommand, runIsolated } from '../../support/rocketmq/install.ts';

const CONSUMERS = ['java-push', 'java-orderly', 'java-pop', 'go-push', 'go-orderly'];
const CLIENTS = ['java-producer', 'go-producer', ...CONSUMERS];
/** Longer than the 30 s between route polls and between heartbeats, so that the clients know all nodes again. */
const SETTLE_MS = 35_000;
const DOWN_MS = 15_000;
/** The Java client's invisible time is 60 s. */
const CATCH_UP_MS_MAX = 150_000;

/** What the clients print: `sent CLIENT BODY` and `received CLIENT BODY`. */
class Progress {
  readonly #bodies = new Map(CLIENTS.map((client) => [client, new Set<string>()]));
  readonly #lastAt = new Map<string, number>();
  readonly #pausesMs = new Map<string, number>();

  read(output: Readable): void {
    createInterface(output).on('line', (line) => {
      const [event, client = '', body = ''] = line.split(' ');
      if (event !== 'sent' && event !== 'received') return;
      this.#bodies.get(client)?.add(body);
      this.#notePause(client);
    });
  }

  get acknowledged(): string[] {
    return CLIENTS.flatMap((client) => (CONSUMERS.includes(client) ? [] : [...(this.#bodies.get(client) ?? [])]));
  }

  get idleClients(): string[] {
    return CLIENTS.filter((client) => this.#bodies.get(client)?.size === 0);
  }

  missing(consumer: string, bodies: readonly string[]): string[] {
    return bodies.filter((body) => !this.#bodies.get(consumer)?.has(body));
  }

  /** Each client's longest pause since the last call, in seconds. */
  takePauses(): Record<string, number> {
    for (const client of CLIENTS) this.#notePause(client);
    const pauses = CLIENTS.map((client) => [client, Math.round((this.#pausesMs.get(client) ?? 0) / 100) / 10]);
    this.#pausesMs.clear();
    return Object.fromEntries(pauses);
  }

  #notePause(client: string): void {
    const now = performance.now();
    this.#pausesMs.set(client, Math.max(this.#pausesMs.get(client) ?? 0, now - (this.#lastAt.get(client) ?? now)));
    this.#lastAt.set(client, now);
  }
}

async function play(commands: readonly string[][]): Promise<boolean> {
  const broker = await deployRocketmq(3, false);
  const progress = new Progress();
  await broker.administer(17, { topic: 'load', readQueueNums: 4, writeQueueNums: 4 });
  await broker.administer(401, {}, { topic: 'load', consumerGroup: 'java-pop', mode: 'POP' });
  const properties = { 'rocketmq.namesrv.addr': broker.nameServers.join(';') };
  const clients = commands.map((command) => broker.start(command, ['ignore', 'pipe', 'inherit'], properties));
  for (const { stdout } of clients) progress.read(stdout as Readable);
  const pauses: Record<string, object> = {};
  await sleep(SETTLE_MS + 10_000);
  for (const [index, node] of broker.deployment.nodes.entries()) {
    progress.takePauses();
    await node.kill();
    await sleep(DOWN_MS);
    await node.start();
    await node.ready();
    await sleep(SETTLE_MS);
    pauses[`node ${index + 1} killed`] = progress.takePauses();
  }
  const { acknowledged, idleClients } = progress;
  const incomplete = () => CONSUMERS.filter((consumer) => progress.missing(consumer, acknowledged).length > 0);
  for (let waitedMs = 0; incomplete().length > 0 && waitedMs < CATCH_UP_MS_MAX; waitedMs += 1_000) await sleep(1_000);
  for (const client of clients) client.kill('SIGKILL');
  console.log('The longest pause of each client, in seconds:');
  console.table(pauses);
  console.log(`${acknowledged.length} messages were acknowledged.`);
  for (const consumer of CONSUMERS)
    console.log(`${consumer} missed ${progress.missing(consumer, acknowledged).length}`);
  for (const client of idleClients) console.log(`${client} never worked`);
  const passed = incomplete().length + idleClients.length === 0;
  await broker.stop(!passed);
  return passed;
}

if (process.argv[2] === undefined) {
  const tools = join(homedir(), '.cache', 'callboard-bench');
  const commands = [javaCommand('rocketmq-5', tools, 'Load'), [...goCommand(tools), 'load']];
  process.exit(runIsolated(import.meta.filename, commands) ? 0 : 1);
}
process.exit((await play(JSON.parse(process.argv[2]))) ? 0 : 1);
