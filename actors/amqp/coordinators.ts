/** A connection's links to the coordinators of its virtual host. Those to secondaries are opened on first use. */
import type { Down } from '../../runtime/actor.ts';
import { partitionOfShard } from '../../src/core/delivery/order.ts';
import type { PartitionId } from '../../src/model/ids.ts';
import { coordinatorOfScope } from '../../src/model/queues/queue.ts';
import { gather } from '../messaging/gather.ts';
import type { Answer, SessionCommand } from './contract.ts';
import { CoordinatorLink, type LinkOwner } from './coordinator-link.ts';

/** The command's result does not depend on the acks at other coordinators, so only its reply waits for them. */
const ignoresAcks = (command: SessionCommand): boolean =>
  command.op === 'get' || command.op === 'count' || (command.op === 'topology' && command.method.name === 'queue.bind');

export class Coordinators {
  readonly primary: CoordinatorLink;
  readonly links: CoordinatorLink[];
  readonly #owner: LinkOwner;
  readonly #vhost: string;

  constructor(owner: LinkOwner, vhost: string) {
    this.#owner = owner;
    this.#vhost = vhost;
    this.primary = new CoordinatorLink(owner, vhost, coordinatorOfScope(vhost));
    this.links = [this.primary];
  }

  get isSpread(): boolean {
    return this.links.length > 1 || this.primary.secondaries.length > 0;
  }

  /** Whether a get runs beside its barrier instead of after it, which saves a round trip between nodes. */
  get checksGets(): boolean {
    return this.#owner.link.services.metadata.clustered;
  }

  linkTo(log: PartitionId): CoordinatorLink {
    for (const link of this.links) if (link.log === log) return link;
    const link = new CoordinatorLink(this.#owner, this.#vhost, log);
    this.links.push(link);
    return link;
  }

  /** The partition of the virtual host's topic that is cheapest to reach from the connection's shard. */
  nearestPartition(): number {
    const { link, options } = this.#owner;
    const { metadata } = link.services;
    const topic = metadata.topic(options.topicOf(this.#vhost)[0]);
    return topic === undefined || options.firstPartitionOnly ? 0 : partitionOfShard(topic, metadata, link.context);
  }

  /** Any coordinator can store messages. One on the connection's shard, or else on its node, is the cheapest. */
  nearest(): CoordinatorLink {
    if (!this.isSpread) return this.primary;
    const { context, services } = this.#owner.link;
    const { metadata } = services;
    const all = [this.primary.log, ...this.primary.secondaries];
    const onNode = all.filter((log) => metadata.leaderOf(log) === context.node);
    const onShard = onNode.filter((log) => log % context.shards === context.shard);
    const candidates = [onShard, onNode, all].find(({ length }) => length > 0) as PartitionId[];
    return this.linkTo(candidates[Math.floor(context.random.next() * candidates.length)] as PartitionId);
  }

  /**
   * Sends a command to some coordinators, once the others have the earlier settlements too. Yields the first error, or
   * else the first answer.
   */
  call(to: readonly CoordinatorLink[], command: SessionCommand, done: (answer: Answer) => void): void {
    const others = this.links.filter((link) => to.length > 1 || link !== to[0]);
    const overtaken = ignoresAcks(command) ? others.filter((link) => link.owesOnlyAcks) : [];
    const awaited = others.filter((link) => !overtaken.includes(link));
    const answered = gather<Answer>(to.length + overtaken.length, (answers) =>
      done(answers.find(({ error }) => error) ?? answers[0] ?? {}),
    );
    for (const [index, link] of overtaken.entries()) link.whenReported(() => answered(to.length + index, {}));
    const reported = gather<void>(awaited.length, () => {
      for (const [index, link] of to.entries()) link.call(command, (answer) => answered(index, answer));
    });
    for (const [index, link] of awaited.entries()) link.whenReported(() => reported(index));
  }

  /** The primary is last, because it deletes the exclusive queues. */
  detach(done: () => void): void {
    const [, ...secondaries] = this.links;
    this.call(secondaries, { op: 'detach' }, () => this.primary.call({ op: 'detach' }, done));
  }

  report(): void {
    for (const link of this.links) link.report();
  }

  down(message: Down): void {
    for (const link of this.links) link.down(message);
  }
}
