/** Bugs that the queue simulation must catch. */
import type { PlantedBug } from './bugs.ts';

const workload = 'queues';

export const queueBugs: readonly PlantedBug[] = [
  {
    name: 'queues: bind without a barrier',
    file: 'actors/queue-coordinator/router.ts',
    old: 'this.#requests.push({ topics, passed });',
    planted: 'passed(null, new Map());',
    why: 'a queue receives messages that were confirmed before it was bound',
    workload,
  },
  {
    name: 'queues: binding forgotten with its topic',
    file: 'actors/queue-coordinator/router.ts',
    old: 'state.following.bindings.get(follower)?.get(topic)',
    planted: 'undefined',
    why: 'a queue misses the first messages of a recreated topic',
    workload,
  },
  {
    name: 'queues: unbind logged before its checkpoint',
    file: 'actors/queue-coordinator/engine.ts',
    old: 'this.checkpoint();\n    this.#append(record);',
    planted:
      "if (record.type !== 'unfollowed') this.checkpoint();\nthis.#append(record);\nif (record.type === 'unfollowed') this.#stateLog.flush();",
    why: 'a recovery routes confirmed messages without the binding',
    workload,
  },
  {
    name: 'queues: move resent under a new epoch',
    file: 'actors/delivery/mover.ts',
    old: 'this.#sending.add(log);',
    planted:
      "this.#sending.add(log);\nif (target.count > 0) this.#owner.propose({ type: 'moveStarted', target: log, count: target.count, epoch: target.epoch + 1, sequence: 0 });",
    why: 'a dead letter is stored twice',
    workload,
  },
  {
    name: 'queues: stale ack accepted',
    file: 'src/delivery/queue.ts',
    old: 'slot?.leaseId === leaseId;',
    planted: 'true;',
    why: 'a slow worker settles a message that another worker holds',
    workload,
  },
  {
    name: 'queues: segment deleted before relocation is logged',
    file: 'actors/queue-coordinator/retention.ts',
    old: 'this.#engine.whenCommitted(() => respond(lowest, counted));',
    planted: 'respond(2 * expired.bytes < query.expiredBytes ? Math.max(before, lowest) : lowest, counted);',
    why: 'a crash leaves queues with references to deleted records',
    workload,
  },
  {
    name: 'queues: replacing a repeating message restarts it',
    file: 'actors/scheduler/repeater.ts',
    old: 'isSameTiming(current.timing, timing) ? current.nextAt',
    planted: 'isSameTiming(current.timing, timing) && current.nextAt > this.#now ? current.nextAt',
    why: 'the ticks that an outage has delayed are lost',
    workload,
  },
  {
    name: 'queues: deduplicated request retried as a new one',
    file: 'actors/scheduler/calls.ts',
    old: '(messages.length > 0 || duplicates === undefined)',
    planted: 'duplicates === undefined',
    why: 'a sender whose response was lost is told that its own message is a duplicate',
    workload,
  },
  {
    name: 'queues: due time rounded down',
    file: 'actors/batcher.ts',
    old: 'deliverAt: message.deliverAt }',
    planted: 'deliverAt: message.deliverAt - (message.deliverAt % 1_000) }',
    why: 'a delayed message arrives early',
    workload,
  },
  {
    name: 'queues: order ignores the tickets',
    file: 'src/delivery/order.ts',
    old: 'a.ticket.serial - b.ticket.serial',
    planted: 'a.partition - b.partition',
    why: 'a backlog is routed partition by partition',
    workload,
  },
  {
    name: 'queues: order trusts an old end offset',
    file: 'actors/delivery/record-reader.ts',
    old: 'end !== undefined && end.askedAt >= readAt',
    planted: 'end !== undefined',
    why: 'a message overtakes one whose partition is failing over',
    workload,
  },
  {
    name: 'queues: order confirms a batch without reporting its end',
    file: 'actors/delivery/tickets.ts',
    old: 'else this.#ask(sequencer, [this.#partition, end], then);',
    planted: 'else then();',
    why: 'readers do not wait for the partition',
    workload,
  },
  {
    name: 'queues: share fetch not tied to its session',
    file: 'src/group/share-sessions.ts',
    old: 'rotate(session.places), id: session.id, dropped }',
    planted: 'rotate(session.places) }',
    why: 'a fetch acquires records after its session was replaced',
    workload: 'transactions',
  },
];
