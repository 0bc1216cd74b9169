/** Standalone nodes in this process, and `callboard mirror` against them. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { cli } from '../../../src/cli/index.ts';
import { type Client, connect } from '../../../src/client/index.ts';
import type { MirrorProblem } from '../../../src/model/mirror/reports.ts';
import { deleteRecords } from '../../../src/protocols/kafka/calls/delete-records.ts';
import { offsetCommit } from '../../../src/protocols/kafka/calls/offset-commit.ts';
import { testConsole, testDependencies } from '../console.ts';
import { Wire } from '../kafka/wire.ts';
import { type NodeOptions, startNode } from '../start.ts';
import { until } from '../until.ts';

export async function site(options: NodeOptions = {}) {
  const data = mkdtempSync(join(tmpdir(), 'callboard-mirror-'));
  const ports = { 'native.port': 0, 'kafka.port': 0, 'admin.port': 0 };
  const quiet = { 'log.level': 'error', 'groups.initialRebalanceMs': 0, 'topics.partitions': 1 } as const;
  const node = await startNode({ data, ...ports, ...quiet, ...options });
  const server = `127.0.0.1:${node.native.port}`;
  // A file may start a dozen nodes at once, which all share this thread.
  const client = await connect({ server, connectTimeoutMs: 60_000 });
  const producer = client.producer({ lingerMs: 0 });
  return {
    node,
    client,
    server,
    admin: client.admin(),
    mirrors: client.admin().mirrors,
    kafkaPort: node.kafka?.port ?? 0,
    from: [`127.0.0.1:${node.kafka?.port}`],
    url: `http://127.0.0.1:${node.admin.port}`,
    send: (topic: string, ...values: string[]) =>
      producer.sendBatch(values.map((value) => ({ topic, value, partition: 0 }))),
    run: (...args: string[]) => mirrorCli(['--server', server, ...args]),
    trim: (name: string, offset: number) => trim(node.kafka?.port ?? 0, name, offset),
    async stop() {
      await client.close();
      await node.stop();
      rmSync(data, { recursive: true, force: true });
    },
  };
}

/**
 * The address of a site's schema registry, once that answers. A node loads its HTTP API on first use, which on a busy
 * machine can take longer than a mirror waits.
 */
export async function registryOf({ url }: { url: string }) {
  await (await fetch(`${url}/registry/subjects`)).text();
  return { url: `${url}/registry` };
}

export async function withWire<T>(port: number, work: (wire: Wire) => Promise<T>): Promise<T> {
  const wire = await Wire.connect(port);
  return work(wire).finally(() => wire.end());
}

/** Commits an offset of partition 0 from outside the group. */
export const commit = (port: number, groupId: string, name: string, committedOffset: number) =>
  withWire(port, (wire) =>
    wire.request(offsetCommit, 7, {
      ...{ groupId, generationIdOrMemberEpoch: -1, memberId: '', groupInstanceId: null },
      topics: [
        {
          name,
          topicId: '',
          partitions: [{ partitionIndex: 0, committedOffset, committedLeaderEpoch: 9, committedMetadata: 'm' }],
        },
      ],
    }),
  );

/** Deletes the records of partition 0 before `offset`, and returns Kafka's error code. */
export async function trim(kafkaPort: number, name: string, offset: number) {
  const topics = [{ name, partitions: [{ partitionIndex: 0, offset }] }];
  const response = await withWire(kafkaPort, (wire) => wire.request(deleteRecords, 1, { topics, timeoutMs: 5_000 }));
  return response?.topics[0]?.partitions[0]?.errorCode;
}

export const mirrorCli = (args: readonly string[], environment: Record<string, string> = {}) =>
  runCli(['mirror', ...args], environment);

export async function runCli(args: string[], environment: Record<string, string> = {}) {
  const console = testConsole('', environment);
  const code = await cli(args, testDependencies(), console);
  return { code, text: console.out() + console.err() };
}

/** The committed records as `offset:value`. */
export async function recordsIn(client: Client, topic: string): Promise<string[]> {
  const found: string[] = [];
  for await (const { offset, value } of client.find({ topic, since: 0 })) found.push(`${offset}:${value}`);
  return found;
}

export const caughtUp = (client: Client, name: string) =>
  until(`the mirror ${name} to catch up`, async () => (await client.admin().mirrors.status(name)).lagRecords === 0);

/**
 * Waits for a mirror's first problem, or until the first one has the given cause. A fetch can fail on a change at the
 * source before the mirror has listed the source's topics and knows the cause.
 */
export const problemOf = (client: Client, name: string, cause?: MirrorProblem['cause']) =>
  until(`${cause === undefined ? 'a problem' : `the problem ${cause}`} of the mirror ${name}`, async () => {
    const [first] = (await client.admin().mirrors.status(name)).problems;
    return cause === undefined || first?.cause === cause ? first : undefined;
  });
