/**
 * Kills a real node at random moments under load, with thread and actor crashes in between. Acknowledged records must
 * be stored once, and acknowledged commits must survive. Every other restart changes the number of shards.
 */

import { type ChildProcess, fork } from 'node:child_process';
import { once } from 'node:events';
import { readdirSync, readFileSync } from 'node:fs';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import test from 'ava';
import { connect } from '../../../src/client/index.ts';
import { parseServer } from '../../../src/client/network/address.ts';
import type { ReconnectingConnection } from '../../../src/client/network/reconnecting-connection.ts';
import { parsePackName } from '../../../src/core/log/format/paths.ts';
import { id, type Offset, type PartitionIndex, type TopicId } from '../../../src/model/ids.ts';
import { MIB } from '../../../src/model/limits.ts';
import type { Order } from '../../support/crashes/mortal.ts';
import { checkAll, flow, untilGrown } from '../../support/flow.ts';
import { bareLink } from '../../support/in-process-node.ts';
import { LONG, sized } from '../../support/long.ts';
import { callboard, freePort } from '../../support/node.ts';
import { takeSlots } from '../../support/slots.ts';

const KILLS = sized(3, 50);
/** RSS must stay below this setting, even across thread and actor crashes. */
const MEMORY_MIB = 384;
const PARTITIONS = 6;
/** A second topic gives each partition so little that it is packed. */
const PACKED_PARTITIONS = 40;
const ORDERS: readonly Order[] = ['exit', 'throwUncaught', 'crashPartition', 'crashCoordinator'];
const sizeOf = (number: number): number => (number % 30 === 29 ? 90_000 : (number * 53) % 2_000);

class NodeProcess {
  readonly #settings: object;
  #child: ChildProcess | null = null;
  /** Resolves on exit. Registered at spawn, so that an early exit is not missed. */
  #gone: Promise<unknown> = Promise.resolve();
  /** Peak RSS over all runs of the process; 0 without /proc. */
  peakMib = 0;

  constructor(settings: object) {
    this.#settings = settings;
  }

  async start(shards: number): Promise<void> {
    const settings = JSON.stringify({ ...this.#settings, shards, memory: MEMORY_MIB * MIB });
    const child = fork(fileURLToPath(new URL('../../support/crashes/mortal.ts', import.meta.url)), [settings], {
      // Hide the error logs of the injected crashes.
      stdio: ['ignore', 'ignore', 'ignore', 'ipc'],
      execArgv: [],
    });
    this.#child = child;
    this.#gone = once(child, 'exit');
    const ended = this.#gone.then(() => Promise.reject(new Error('the node exited during start-up')));
    await Promise.race([once(child, 'message'), ended]);
  }

  order(order: Order): void {
    this.#child?.send(order);
  }

  async kill(): Promise<void> {
    this.#sampleMemory();
    this.#child?.kill('SIGKILL');
    await this.#gone;
    this.#child = null;
  }

  async stop(): Promise<void> {
    this.#sampleMemory();
    this.#child?.send('stop');
    await this.#gone;
    this.#child = null;
  }

  #sampleMemory(): void {
    const child = this.#child;
    if (process.platform !== 'linux' || child === null || child.exitCode !== null || child.signalCode !== null) return;
    const status = readFileSync(`/proc/${child.pid}/status`, 'utf8');
    this.peakMib = Math.max(this.peakMib, Number(/^VmHWM:\s+(\d+) kB/m.exec(status)?.[1] ?? 0) / 1_024);
  }
}

/** Commits increasing offsets until stopped. `last` returns the latest acknowledged one. */
function commits(link: ReconnectingConnection, topic: TopicId): { readonly last: () => number; stop(): Promise<void> } {
  let last = 0;
  let stopping = false;
  const done = (async () => {
    for (let next = 1; !stopping; next++) {
      const place = { topic, partition: id<PartitionIndex>(0), offset: id<Offset>(next) };
      const [result] = await Promise.allSettled([
        link.call({ call: 'commit', group: 'readers', member: '', epoch: -1, offsets: [place] }),
      ]);
      if (result.status === 'fulfilled' && result.value.parts[0]?.fault === undefined) last = next;
      await pause(5);
    }
  })();
  return {
    last: () => last,
    stop: async () => {
      stopping = true;
      await done;
    },
  };
}

test(`nothing that was acknowledged is lost over ${KILLS} kills`, async (t) => {
  t.teardown(await takeSlots(1));
  const data = await mkdtemp(join(tmpdir(), 'callboard-kills-'));
  const port = await freePort();
  const ports = { 'native.port': port, 'kafka.port': 0, 'admin.port': 0 };
  const node = new NodeProcess({
    data,
    ...ports,
    'log.level': 'error',
    'disk.packPartitionsMin': PACKED_PARTITIONS / 4,
  });
  t.teardown(async () => {
    await node.kill();
    await rm(data, { recursive: true, force: true });
  });
  await node.start(2);
  const server = `127.0.0.1:${port}`;
  const client = await connect({ server });
  const link = bareLink(parseServer(server));
  const topic = await client.admin().createTopic('flow', { partitions: PARTITIONS, settings: { segmentBytes: MIB } });
  const flowing = flow(client, 'flow', PARTITIONS, sizeOf);
  await client.admin().createTopic('wide', { partitions: PACKED_PARTITIONS });
  const trickling = flow(client, 'wide', PACKED_PARTITIONS, (number) => number % 200);
  const committing = commits(link, topic.id);
  t.teardown(async () => {
    // Stop the load, which would otherwise keep the process alive after a failure.
    const ended = Promise.allSettled([flowing.stop(), trickling.stop(), committing.stop()]);
    link.close();
    await client.close();
    await ended;
  });
  let deaths = 0;
  let hasLeftPack = false;
  for (let kill = 0; kill < KILLS; kill++) {
    await untilGrown(flowing, 20);
    await pause(Math.random() * 400);
    if (!LONG || kill % 2 === 0) {
      node.order(ORDERS[deaths % ORDERS.length] as Order);
      deaths++;
      await pause(Math.random() * 300);
    }
    await node.kill();
    hasLeftPack ||= readdirSync(join(data, 'journal')).some(parsePackName);
    await node.start(1 + ((kill >> 1) % 2));
  }
  await untilGrown(flowing, 20);
  await flowing.stop();
  await trickling.stop();
  await committing.stop();
  t.deepEqual([...flowing.failures, ...trickling.failures], [], 'the producers outlived all kills');
  await checkAll(t, client, 'flow', flowing.acked);
  await checkAll(t, client, 'wide', trickling.acked);
  t.true(hasLeftPack, 'a kill has left a pack');
  const { parts } = await link.call({ call: 'committed', group: 'readers' });
  t.true(committing.last() > 0 && (parts[0]?.offset ?? -1) >= committing.last(), 'the offset of the group');
  link.close();
  await client.close();
  await node.stop();
  const verified = await callboard(['log', 'verify', data]);
  t.is(verified.code, 0, verified.stdout);
  t.true(node.peakMib < MEMORY_MIB, `${node.peakMib.toFixed(0)} MiB were resident`);
  t.true(process.platform !== 'linux' || node.peakMib > 0, 'memory was sampled');
  t.log(`at most ${node.peakMib.toFixed(0)} of ${MEMORY_MIB} MiB resident`);
  t.log(
    `${KILLS} kills, ${deaths} injected crashes; ${flowing.acked.size} acked messages, ${committing.last()} commits`,
  );
});
