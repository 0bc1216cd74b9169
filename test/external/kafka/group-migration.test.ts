/**
 * Live migration with real clients: members are replaced one by one with members that use another group protocol. Every
 * record must be consumed, and no partition may have two owners.
 */
import test, { type ExecutionContext } from 'ava';
import { CallboardError, type GroupDescription } from '../../../src/client/index.ts';
import { type GroupMember, type MemberKind, memberKinds } from '../../support/kafka/members.ts';
import { groupTestNode, PARTITIONS, POLLS_MAX } from '../../support/kafka/own-node.ts';
import { needs } from '../../support/optional.ts';

const running = groupTestNode();

/** Produces continuously and tracks which records have been consumed. */
class Traffic {
  readonly #topic: string;
  readonly #sent: string[] = [];
  readonly #producer = running.client.producer();

  constructor(topic: string) {
    this.#topic = topic;
  }

  async send(): Promise<void> {
    const partition = this.#sent.length % PARTITIONS;
    const value = `value ${this.#sent.length}`;
    await this.#producer.send({ topic: this.#topic, value, partition });
    this.#sent.push(value);
  }

  /** Produces until every member has partitions and the records until then are read. Throws if a partition has two owners. */
  async produceUntilShared(
    what: string,
    group: string,
    now: readonly GroupMember[],
    all: readonly GroupMember[],
  ): Promise<void> {
    let sentWhenShared: number | undefined;
    for (let looks = 0; ; looks++) {
      await this.send();
      const members = await membersOf(group);
      const owned = members.flatMap((member) => member.owned.map(({ partition }) => partition));
      if (new Set(owned).size < owned.length) throw new Error(`${what}: a partition has two owners: ${owned.join()}`);
      sentWhenShared = isShared(now) ? (sentWhenShared ?? this.#sent.length) : undefined;
      if (sentWhenShared !== undefined && this.#missing(all, sentWhenShared) === 0) return;
      if (looks > POLLS_MAX)
        throw new Error(
          `${what}: ${JSON.stringify(now.map(({ partitions }) => partitions))}, ${this.#missing(all)} unread`,
        );
      await new Promise((resolve) => setTimeout(resolve, 25));
    }
  }

  #missing(members: readonly GroupMember[], count = this.#sent.length): number {
    const read = new Set(members.flatMap((member) => member.read));
    return this.#sent.slice(0, count).filter((value) => !read.has(value)).length;
  }

  async end(t: ExecutionContext, members: readonly GroupMember[]): Promise<void> {
    await this.#producer.close();
    for (let looks = 0; this.#missing(members) > 0 && looks < POLLS_MAX; looks++)
      await new Promise((resolve) => setTimeout(resolve, 25));
    t.is(this.#missing(members), 0);
  }
}

/** Returns an empty list if the group does not exist yet. */
async function membersOf(group: string): Promise<GroupDescription['members']> {
  try {
    return (await running.client.admin().describeGroup(group)).members;
  } catch (error) {
    if (error instanceof CallboardError && error.code === 'UNKNOWN_GROUP') return [];
    throw error;
  }
}

const isShared = (members: readonly GroupMember[]): boolean => {
  const held = members.flatMap(({ partitions }) => partitions);
  const whole = held.length === PARTITIONS && new Set(held).size === PARTITIONS;
  return whole && members.every(({ partitions }) => partitions.length > 0);
};

let groups = 0;

async function replaced(t: ExecutionContext, from: MemberKind, to: MemberKind): Promise<void> {
  const group = `migrated-${++groups}`;
  const traffic = new Traffic(group);
  await traffic.send();
  const join = (kind: MemberKind): Promise<GroupMember> => kind.join(running.node.kafka, group, group);
  const [a, b] = [await join(from), await join(from)];
  const all = [a, b];
  await traffic.produceUntilShared('two of the first kind', group, all, all);
  const c = await join(to);
  all.push(c);
  await traffic.produceUntilShared('one of the other kind with them', group, [a, b, c], all);
  await a.leave();
  await traffic.produceUntilShared('one of each', group, [b, c], all);
  const d = await join(to);
  all.push(d);
  await traffic.produceUntilShared('two of the other kind, and one', group, [b, c, d], all);
  await b.leave();
  await traffic.produceUntilShared('two of the other kind', group, [c, d], all);
  t.is((await running.client.admin().describeGroup(group)).members.length, 2);
  await traffic.end(t, all);
  await Promise.all([c.leave(), d.leave()]);
}

/** The native client, which uses broker-side assignment like a KIP-848 consumer. */
const native: MemberKind = {
  name: 'callboard',
  async join(_broker, group, topic) {
    const read: string[] = [];
    const consumer = running.client.consumer({ group, topics: [topic], from: 'begin', autoCommitMs: 100 });
    const ended = consumer.run(({ value }) => void read.push(String(value)));
    return {
      read,
      get partitions() {
        return consumer.assignment().map(({ partition }) => partition);
      },
      async leave() {
        await consumer.close();
        await ended;
      },
    };
  },
};

const kinds = [...memberKinds, native];
const kindOf = (name: string): MemberKind => kinds.find((kind) => kind.name.endsWith(name)) as MemberKind;
/** Omits platformatic's classic consumer: its stream ends if an auto-commit races with a rebalance. */
const PAIRS = [
  ['kafkajs', 'platformatic, consumer'],
  ['callboard', 'platformatic, consumer'],
  ['range', 'librdkafka, consumer'],
  ['cooperative-sticky', 'librdkafka, consumer'],
  ['kafkajs', 'librdkafka, consumer'],
] as const;

for (const [classic, consumer] of PAIRS) {
  const [old, young] = [kindOf(classic), kindOf(consumer)];
  // Two dozen Python processes at once would starve each other beyond their session timeouts on a busy machine.
  const pairTest = young.need ? needs(young.need).serial : test;
  pairTest(`${old.name} is replaced by ${young.name}`, (t) => replaced(t, old, young));
  pairTest(`${young.name} is replaced by ${old.name}`, (t) => replaced(t, young, old));
}
