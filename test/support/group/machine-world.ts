/** Drives a KIP-848 group with simulated members and a manual clock, and collects its records. */
import {
  expel,
  type Heartbeat,
  handleHeartbeat,
  reconcileHeld,
  refreshGroup,
  type Steps,
} from '../../../src/core/group/consumer/heartbeat.ts';
import { overdue, touch } from '../../../src/core/group/consumer/timeouts.ts';
import type { Group } from '../../../src/core/group/group.ts';
import { Groups, Topics } from '../../../src/core/group/groups.ts';
import { forgetTopics } from '../../../src/core/group/offsets/offsets.ts';
import { type PartitionKey, toTopicPartitions } from '../../../src/core/group/partition-sets.ts';
import type { Assignor, GroupRecord } from '../../../src/core/group/record.ts';
import type { Fault } from '../../../src/model/faults.ts';
import { id } from '../../../src/model/ids.ts';

export const GROUP = 'g';

export class MachineWorld {
  groups = new Groups();
  readonly topics = new Topics();
  readonly records: GroupRecord[] = [];
  now = 1;

  /** Applies records after a serialization round trip, as a replay would see them. */
  carryOut(steps: Steps | readonly GroupRecord[]): Fault | null {
    const iterator = steps[Symbol.iterator]();
    for (;;) {
      const next = iterator.next();
      if (next.done === true) return next.value ?? null;
      const record = JSON.parse(JSON.stringify(next.value)) as GroupRecord;
      this.records.push(record);
      this.groups.apply(record);
    }
  }

  topic(number: number, name: string, partitions: number): void {
    this.topics.put({ id: id(number), name, partitions });
    this.carryOut(refreshGroup(this.groups, this.topics, GROUP));
  }

  dropTopic(number: number): void {
    this.topics.drop(id(number));
    const { group } = this;
    if (group !== undefined) this.carryOut(forgetTopics(group, (topic) => this.topics.byId(topic) !== undefined));
    this.carryOut(refreshGroup(this.groups, this.topics, GROUP));
  }

  get group(): Group | undefined {
    return this.groups.get(GROUP);
  }

  /** Advances time, and removes and returns the members that timed out. */
  pass(ms: number): string[] {
    this.now += ms;
    const { group } = this;
    const out = group === undefined ? [] : overdue(this.groups, group, this.now);
    if (group !== undefined && out.length > 0) this.carryOut(expel(this.groups, this.topics, group, out));
    return out;
  }

  beat(request: Omit<Heartbeat, 'group'>): Fault | null {
    const refused = this.carryOut(
      handleHeartbeat(this.groups, this.topics, { group: GROUP, ...request }, { client: 'test', host: '' }),
    );
    const member = this.group?.members.get(request.member);
    if (refused === null && member !== undefined) touch(this.groups, GROUP, member, this.now);
    return refused;
  }
}

/** A simulated consumer. The test decides when it releases revoked partitions. */
export class FakeConsumer {
  readonly id: string;
  readonly instance: string | undefined;
  topics: string[];
  readonly assignor: Assignor | undefined;
  epoch = 0;
  holds = new Set<PartitionKey>();
  /** Revoked partitions that are not released yet. */
  givingUp = new Set<PartitionKey>();
  joined = false;

  constructor(id: string, topics: string[], assignor?: Assignor, instance?: string) {
    this.id = id;
    this.topics = topics;
    this.assignor = assignor;
    this.instance = instance;
  }

  join(world: MachineWorld): Fault | null {
    this.lose();
    const { topics, assignor, instance } = this;
    const refused = world.beat({
      member: this.id,
      epoch: 0,
      topics,
      sessionMs: 10_000,
      rebalanceMs: 20_000,
      ...(assignor === undefined ? {} : { assignor }),
      ...(instance === undefined ? {} : { instance }),
    });
    if (refused === null) this.#hear(world);
    return refused;
  }

  /** Sends a heartbeat with the owned partitions and applies the response. */
  beat(world: MachineWorld): Fault | null {
    const owned = toTopicPartitions([...this.holds, ...this.givingUp]);
    const refused = world.beat({ member: this.id, epoch: this.epoch, owned });
    if (refused === null) this.#hear(world);
    else this.lose();
    return refused;
  }

  /** Simulates the coordinator completing a long-polled heartbeat. */
  nudge(world: MachineWorld): void {
    const member = world.group?.members.get(this.id);
    if (world.group === undefined || member === undefined || member.epoch !== this.epoch) return;
    world.carryOut(reconcileHeld(world.group, member));
    this.#hear(world);
  }

  leave(world: MachineWorld, epoch: -1 | -2): Fault | null {
    const refused = world.beat({ member: this.id, epoch });
    this.lose();
    return refused;
  }

  giveUp(): void {
    this.givingUp.clear();
  }

  lose(): void {
    this.joined = false;
    this.epoch = 0;
    this.holds.clear();
    this.givingUp.clear();
  }

  #hear(world: MachineWorld): void {
    const member = world.group?.members.get(this.id);
    if (member === undefined) throw new Error(`${this.id} was accepted but is not a member`);
    this.joined = true;
    this.epoch = member.epoch;
    for (const key of this.holds) {
      if (member.assigned.has(key)) continue;
      this.holds.delete(key);
      this.givingUp.add(key);
    }
    for (const key of member.assigned) {
      this.givingUp.delete(key);
      this.holds.add(key);
    }
  }
}
