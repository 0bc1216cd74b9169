/**
 * The mirror workload. The cluster mirrors another node with plain, aborted and committed batches and a group's
 * offsets. One topic goes idle at the first faults, one is promoted by force among them, and one afterwards. Every record
 * must keep its offset, no client may write before the promotion, and a group's offset never passes the copy.
 */

import { crc32c } from '@node-rs/crc32';
import { writeInt16 } from '../../../src/base/bytes.ts';
import { id, type Offset, type PartitionIndex } from '../../../src/model/ids.ts';
import type { Topic } from '../../../src/model/topics/topic.ts';
import {
  BATCH_HEADER_BYTES,
  batchesIn,
  readBaseOffset,
  readNextOffset,
  stampProducer,
  TRANSACTIONAL_FLAG,
} from '../../../src/records/batch.ts';
import { isControl } from '../../../src/records/control.ts';
import { Records } from '../../../src/records/record.ts';
import { SimulatedClient } from '../../../src/testing/simulation/client.ts';
import type { Task } from '../../../src/testing/simulation/cluster.ts';
import { NATIVE_PORT } from '../../../src/testing/simulation/node.ts';
import { CLIENT_HOST, type Run } from '../cluster/run.ts';
import type { ClusterWorkload } from '../cluster/workload.ts';
import { batchOf } from '../workload.ts';
import { FROM, mirrorCommand, SOURCE, startSource } from './source.ts';

const NAMES = ['busy', 'idle', 'forced'];
const GROUP = 'readers';
const partition = id<PartitionIndex>(0);

export const mirror: ClusterWorkload = {
  name: 'mirror',
  actors: /^(mirrors|mirror-fetcher\/|partition\/|coordinator\/)/,
  crashPoints: { offsets: 0.002 },
  marks: ['mirror: copied record', 'mirror: gap', 'mirror: refused write', 'mirror: group offset', 'mirror: verified'],
  *start(run) {
    const sites = new Sites(run);
    yield* sites.setUp();
    return { mirror: sites.runAndCheck() };
  },
};

class Sites {
  readonly #run: Run;
  readonly #topics = new Map<string, Topic>();
  /** The source's committed values by offset, and its end. */
  readonly #logs = new Map(NAMES.map((name) => [name, { values: new Map<number, string>(), end: 0, committed: 0 }]));
  readonly #clients = new Map<string, SimulatedClient>();

  constructor(run: Run) {
    this.#run = run;
  }

  #sourceClient(): SimulatedClient {
    const { world, violate } = this.#run.cluster;
    return new SimulatedClient({
      ...{ name: SOURCE, clock: world.clock, heard: () => undefined, broken: violate },
      address: () => ({ host: SOURCE, port: NATIVE_PORT }),
      network: () => world.internet.host('source-clients'),
    });
  }

  *setUp(): Task {
    const { cluster } = this.#run;
    startSource(this.#run);
    const client = this.#sourceClient();
    for (const name of NAMES) {
      const { topic } = yield* cluster.call(client, { call: 'createTopic', name, partitions: 1, settings: {} });
      this.#topics.set(name, topic);
    }
    yield* mirrorCommand(this.#run, 'create', { from: FROM });
  }

  *runAndCheck(): Task {
    const run = this.#run;
    const sources = NAMES.map((name) => this.#write(name));
    yield* run.all([...sources, this.#promoteByForce(), this.#intrude(), this.#watchGroup()]);
    const { equal, topics } = yield* mirrorCommand(this.#run, 'verify', { topics: ['busy', 'idle'] });
    run.check(equal, `verify found a difference: ${JSON.stringify(topics)}`);
    run.mark('mirror: verified');
    yield* mirrorCommand(this.#run, 'promote', {});
    for (const name of ['busy', 'idle']) {
      const { values, committed } = this.#logOf(name);
      const copied = yield* this.#read(name);
      run.check([...copied].join() === [...values].join(), `${name} has ${[...copied]} instead of ${[...values]}`);
      run.mark('mirror: copied record', copied.size);
      const offset = yield* this.#committed(name);
      run.check(offset === committed, `the group is at ${offset} in ${name}, and was at ${committed}`);
    }
  }

  #logOf(name: string) {
    return this.#logs.get(name) as { values: Map<number, string>; end: number; committed: number };
  }

  /** The idle topic gets bursts, so that a failover often finds an uncommitted tail and no further batch. */
  *#write(name: string): Task {
    const run = this.#run;
    const { cluster } = run;
    const client = this.#sourceClient();
    const log = this.#logOf(name);
    const topic = (this.#topics.get(name) as Topic).id;
    for (let count = 0; !run.stopping && !(name === 'idle' && cluster.problems.length > 0 && count > 0); count++) {
      const value = `${name}-${count} ~10`;
      const parts = [{ topic, partition, batch: batchOf([value], run.now) }];
      if (name === 'busy' && run.random.chance(0.1)) yield* this.#transact(client, value);
      else {
        const [part] = (yield* cluster.call(client, { call: 'produce', acks: 'all', timeoutMs: 2_500, parts })).parts;
        if (part === undefined || 'fault' in part) continue;
        log.values.set(part.baseOffset, value);
        log.end = part.baseOffset + 1;
      }
      if (count % 5 === 0) {
        const offsets = [{ topic, partition, offset: id<Offset>(log.end) }];
        yield* cluster.call(client, { call: 'commit', group: GROUP, member: '', epoch: -1, offsets });
        log.committed = log.end;
      }
      yield* cluster.sleep(0, name === 'idle' ? 30 : 300);
    }
  }

  *#transact(client: SimulatedClient, value: string): Task {
    const { cluster, random, now } = this.#run;
    const log = this.#logOf('busy');
    const opened = yield* cluster.call(client, {
      call: 'openProducer',
      transaction: 'tx',
      timeoutMs: 10_000,
      before: { producer: -1, epoch: -1 },
    });
    const { producer, epoch } = opened;
    const batch = transactional(batchOf([value], now), producer, epoch);
    const parts = [{ topic: (this.#topics.get('busy') as Topic).id, partition, batch }];
    const transaction = { id: 'tx', joins: true };
    const [part] = (yield* cluster.call(client, { call: 'produce', acks: 'all', timeoutMs: 2_500, transaction, parts }))
      .parts;
    if (part === undefined || 'fault' in part) return;
    yield* cluster.sleep(0, 400);
    const commit = random.chance(0.5);
    yield* cluster.call(client, { call: 'endTransaction', transaction: 'tx', producer, epoch, commit, protocol: 2 });
    if (commit) log.values.set(part.baseOffset, value);
    this.#run.mark('mirror: gap');
  }

  /** The copy is a prefix of the source, and everything after the promotion is this client's. */
  *#promoteByForce(): Task {
    const run = this.#run;
    const { cluster } = run;
    yield* cluster.sleep(4_000, 18_000);
    yield* mirrorCommand(this.#run, 'promote', { topics: ['forced'], force: true });
    const client = cluster.client('after');
    const parts = [{ topic: (yield* this.#local('forced')).id, partition, batch: batchOf(['own ~10'], run.now) }];
    const offset = yield* run.retry(function* () {
      const [part] = (yield* cluster.call(client, { call: 'produce', acks: 'all', timeoutMs: 2_500, parts })).parts;
      return part === undefined || 'fault' in part ? null : part.baseOffset;
    });
    while (!run.stopping) yield* cluster.sleep(500);
    const stored = [...(yield* this.#read('forced'))];
    const copied = stored.filter(([, value]) => value !== 'own ~10');
    const expected = [...this.#logOf('forced').values].slice(0, copied.length);
    run.check(copied.join() === expected.join(), `the forced copy has ${copied} instead of ${expected}`);
    run.check(
      copied.every(([at]) => at < offset),
      `records were copied after the promotion at ${offset}`,
    );
    run.check(
      stored.some(([at]) => at === offset),
      `the write at ${offset} after the promotion is lost`,
    );
  }

  *#intrude(): Task {
    const run = this.#run;
    const client = run.cluster.client('intruder');
    while (!run.stopping) {
      const topic = yield* this.#local(run.cluster.pick(['busy', 'idle']));
      const parts = [{ topic: topic.id, partition, batch: batchOf(['intruder ~10'], run.now) }];
      const [part] = (yield* run.cluster.call(client, { call: 'produce', acks: 'all', timeoutMs: 2_500, parts })).parts;
      run.check(part !== undefined && 'fault' in part, `a client has written to the mirrored topic ${topic.name}`);
      run.mark('mirror: refused write');
      yield* run.cluster.sleep(100, 600);
    }
  }

  *#watchGroup(): Task {
    const run = this.#run;
    while (!run.stopping) {
      const offset = yield* this.#committed('busy');
      const end = yield* this.#end('busy');
      run.check(offset <= end, `the group is at ${offset}, beyond the end of the copy at ${end}`);
      run.mark('mirror: group offset', Number(offset > 0));
      yield* run.cluster.sleep(100, 1_000);
    }
  }

  #client(name: string): SimulatedClient {
    const client = this.#clients.get(name) ?? this.#run.cluster.client(`${CLIENT_HOST}-${name}`);
    this.#clients.set(name, client);
    return client;
  }

  #local(name: string): Task<Topic> {
    const { cluster } = this.#run;
    const client = this.#client(name);
    return this.#run.retry(function* () {
      const [found] = (yield* cluster.call(client, { call: 'resolve', names: [name], create: false })).topics;
      return found !== undefined && 'topic' in found ? found.topic : null;
    });
  }

  *#committed(name: string): Task<number> {
    const places = [{ topic: (yield* this.#local(name)).id, partition }];
    const { parts } = yield* this.#run.cluster.call(this.#client(name), { call: 'committed', group: GROUP, places });
    return parts[0]?.offset ?? -1;
  }

  *#end(name: string): Task<number> {
    const { cluster } = this.#run;
    const client = this.#client(name);
    const parts = [{ topic: (yield* this.#local(name)).id, partition, at: 'end' } as const];
    return yield* this.#run.retry(function* () {
      const [part] = (yield* cluster.call(client, { call: 'offsets', parts })).parts;
      return part === undefined || 'fault' in part ? null : part.offset;
    });
  }

  /** Ignores the list of aborted transactions, as a read_uncommitted consumer does. */
  *#read(name: string): Task<Map<number, string>> {
    const { cluster } = this.#run;
    const [{ id: topic }, end] = [yield* this.#local(name), yield* this.#end(name)];
    const values = new Map<number, string>();
    for (let offset = id<Offset>(0); offset < end; yield* cluster.sleep(10)) {
      const add = [{ topic, partition, offset, bytesMax: 1_000_000 }];
      const limits = { bytesMin: 1, bytesMax: 1_000_000, waitMs: 1_000 };
      const client = cluster.client(`reader-${name}`);
      const { parts } = yield* cluster.call(client, { call: 'fetch', session: 0, add, drop: [], ...limits });
      client.leave(false);
      for (const batch of parts.flatMap(({ bytes }) => [...batchesIn(bytes)])) {
        const records = new Records(batch, batch.subarray(BATCH_HEADER_BYTES));
        if (!isControl(batch) && records.next())
          values.set(readBaseOffset(batch), new TextDecoder().decode(records.key ?? undefined));
        offset = readNextOffset(batch);
      }
    }
    return values;
  }
}

export function transactional(batch: Uint8Array, producer: number, epoch: number): Uint8Array {
  writeInt16(batch, 21, TRANSACTIONAL_FLAG);
  stampProducer(batch, { producerId: id(producer), producerEpoch: id(epoch), baseSequence: 0 }, crc32c);
  return batch;
}
