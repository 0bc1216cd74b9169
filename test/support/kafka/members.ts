/** A common interface to the group consumers of kafkajs, platformatic and librdkafka. */
import { type ChildProcess, spawn } from 'node:child_process';
import { createInterface } from 'node:readline';
import { fileURLToPath } from 'node:url';
import { Consumer, stringDeserializers } from '@platformatic/kafka';
import kafkajs from 'kafkajs';
import type { Need } from '../optional.ts';

export interface GroupMember {
  /** Currently assigned partitions. */
  readonly partitions: readonly number[];
  /** Consumed values, in order of arrival. */
  readonly read: readonly string[];
  /** Commits offsets and leaves the group. */
  leave(): Promise<void>;
}
export interface MemberKind {
  readonly name: string;
  readonly need?: Need;
  join(broker: string, group: string, topic: string, instance?: string): Promise<GroupMember>;
  /** The client supports static membership. */
  readonly static?: true;
  /** The client's streams fail when the node goes down. */
  readonly givesUp?: true;
  /** The client validates its position when the leader epoch changes (KIP-320). */
  readonly validates?: true;
}

const TIMES = { sessionTimeout: 6_000, heartbeatInterval: 300, rebalanceTimeout: 10_000 };

const kafkajsMember: MemberKind = {
  name: 'kafkajs',
  async join(broker, groupId, topic) {
    const kafka = new kafkajs.Kafka({ brokers: [broker], clientId: 'kafkajs', logLevel: kafkajs.logLevel.NOTHING });
    const consumer = kafka.consumer({ groupId, ...TIMES, maxWaitTimeInMs: 200 });
    const state = { partitions: [] as readonly number[], read: [] as string[] };
    consumer.on(consumer.events.GROUP_JOIN, ({ payload }) => {
      state.partitions = payload.memberAssignment[topic] ?? [];
    });
    await consumer.connect();
    await consumer.subscribe({ topics: [topic], fromBeginning: true });
    await consumer.run({
      autoCommitInterval: 100,
      eachMessage: async ({ message }) => {
        state.read.push(String(message.value));
      },
    });
    return Object.assign(state, { leave: () => consumer.disconnect() });
  },
};

const platformaticMember = (groupProtocol: 'classic' | 'consumer'): MemberKind => ({
  name: `platformatic, ${groupProtocol}`,
  givesUp: true,
  async join(broker, groupId, topic) {
    const consumer = new Consumer({
      ...{ groupId, groupProtocol, clientId: 'platformatic', bootstrapBrokers: [broker] },
      ...{ deserializers: stringDeserializers, ...TIMES, maxWaitTime: 200 },
    });
    const read: string[] = [];
    const stream = await consumer.consume({
      topics: [topic],
      mode: 'committed',
      fallbackMode: 'earliest',
      autocommit: true,
    });
    stream.on('data', ({ value }) => read.push(value));
    return {
      read,
      get partitions() {
        return consumer.assignments?.flatMap(({ partitions }) => partitions) ?? [];
      },
      async leave() {
        await stream.close();
        await consumer.close();
      },
    };
  },
});

// ---- librdkafka, in a child process

const SCRIPT = fileURLToPath(new URL('./librdkafka.py', import.meta.url));
type Said = { readonly assigned: readonly number[] } | { readonly value: string };

export class LibrdkafkaMember implements GroupMember {
  readonly #child: ChildProcess;
  readonly #ended: Promise<void>;
  partitions: readonly number[] = [];
  readonly read: string[] = [];

  constructor(job: object) {
    this.#child = spawn('python3', [SCRIPT], { stdio: ['pipe', 'pipe', 'inherit'], timeout: 600_000 });
    this.#child.stdin?.write(`${JSON.stringify({ do: 'member', ...job })}\n`);
    this.#ended = new Promise((resolve) => this.#child.on('close', () => resolve()));
    if (this.#child.stdout !== null)
      createInterface(this.#child.stdout).on('line', (line) => {
        const said = JSON.parse(line) as Said;
        if ('assigned' in said) this.partitions = said.assigned;
        else this.read.push(said.value);
      });
  }

  async leave(): Promise<void> {
    this.#child.stdin?.end();
    await this.#ended;
  }

  /** Kills the consumer without leaving the group. */
  async crash(): Promise<void> {
    this.#child.kill('SIGKILL');
    await this.#ended;
  }
}

const librdkafkaMember = (what: string, settings: Readonly<Record<string, unknown>>): MemberKind => ({
  name: `librdkafka, ${what}`,
  need: 'librdkafka',
  static: true,
  validates: true,
  async join(broker, group, topic, instance) {
    // A static member keeps the default 45 s session, which outlasts its restart even on a busy machine.
    const { 'session.timeout.ms': _, ...withDefaultSession } = settings;
    const settled = instance === undefined ? settings : { ...withDefaultSession, 'group.instance.id': instance };
    return new LibrdkafkaMember({ broker, group, topic, settings: settled });
  },
});
const CLASSIC = { 'session.timeout.ms': 6_000, 'heartbeat.interval.ms': 300 };

export const memberKinds: readonly MemberKind[] = [
  kafkajsMember,
  platformaticMember('classic'),
  platformaticMember('consumer'),

  librdkafkaMember('range', { ...CLASSIC, 'partition.assignment.strategy': 'range' }),
  librdkafkaMember('cooperative-sticky', { ...CLASSIC, 'partition.assignment.strategy': 'cooperative-sticky' }),
  librdkafkaMember('consumer', { 'group.protocol': 'consumer' }),
];
