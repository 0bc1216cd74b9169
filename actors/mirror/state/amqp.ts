/**
 * Merges the virtual hosts. An adopted one keeps the coordinators that it had at the source. What only this cluster has
 * defined in it is added at its primary, which passes it on to the secondaries like any other change.
 */
import { qualifiedName, vhostPrefix } from '../../../src/model/amqp/mapping.ts';
import type { PartitionId } from '../../../src/model/ids.ts';
import { coordinatorOfScope, type IndexedQueueRef } from '../../../src/model/queue.ts';
import { AMQP_EXTENSION } from '../../amqp/contract.ts';
import type { AmqpRecord } from '../../amqp/coordinator/extension.ts';
import type { Source, SourcesRecord } from '../../amqp/coordinator/sources.ts';
import type { Change } from '../../amqp/coordinator/virtual-host.ts';
import type { Task } from '../../messaging/task.ts';
import type { Engine } from '../../queue-coordinator/engine.ts';
import type { MirrorHost } from '../host.ts';
import type { CoordinatorWriter } from './coordinator-writer.ts';
import type { Rewritten } from './entries.ts';
import type { Plan } from './plan.ts';
import type { Side } from './side.ts';
import { recordsOf, topologyKeyOf, vhostUnit } from './survey.ts';

export function retagOf(side: Side, sources: readonly Source[], output: CoordinatorWriter): Rewritten['retag'] {
  const tags: number[] = [];
  return (tag) => {
    const source = sources[tag] as Source;
    tags[tag] ??= output.sources.indexOf({ ...source, topic: side.topicOf(source.topic)?.id ?? source.topic });
    return tags[tag];
  };
}

export class AmqpMerge {
  /** The new ids of the queues that only this cluster has, by their qualified names. */
  readonly ownQueues = new Map<string, number>();
  readonly #host: MirrorHost;
  readonly #plan: Plan;
  readonly #additions: (Change & { readonly vhost: string })[] = [];
  readonly #withSecondaries = new Set<string>();

  constructor(host: MirrorHost, plan: Plan) {
    this.#host = host;
    this.#plan = plan;
  }

  adopts(vhost: string | undefined): boolean {
    return this.#plan.adopted.has(vhostUnit(vhost ?? ''));
  }

  #isAddition(vhost: string, key = ''): boolean {
    const { adopted, dropped, own } = this.#plan;
    const unit = vhostUnit(vhost);
    return !dropped.has(unit) && own.units.get(unit)?.members.has(key) === true && !adopted.get(unit)?.members.has(key);
  }

  addsQueue({ name, scope = '' }: IndexedQueueRef): boolean {
    const prefix = vhostPrefix(scope);
    return this.#isAddition(scope, `queue/${name.startsWith(prefix) ? name.slice(prefix.length) : name}`);
  }

  *adopt(engine: Engine, side: Side, output: CoordinatorWriter, idOf: (queue: number) => number | undefined): Task {
    for (const record of recordsOf<AmqpRecord>(engine, AMQP_EXTENSION)) {
      // A standalone node would take another time for a restart, and delete the queues that are not durable.
      if (record.type === 'started') yield* output.amqp({ type: 'started', at: this.#host.init.startedAt });
      else if (record.type === 'sources') this.#adoptSources(record, side, output);
      else if (!this.adopts(record.vhost)) continue;
      else if (record.type === 'queue') yield* output.amqp({ ...record, id: idOf(record.id) ?? 0 });
      else if (record.type === 'step') {
        const cut = record.step.cut.flatMap(([topic, offsets]) => {
          const local = side.topicOf(topic);
          return local === undefined ? [] : [[local.id, offsets] as const];
        });
        yield* output.amqp({ ...record, step: { ...record.step, cut } });
      } else {
        if (record.type === 'history') this.#withSecondaries.add(record.vhost);
        yield* output.amqp(record);
      }
    }
  }

  #adoptSources({ all, routed }: SourcesRecord, side: Side, output: CoordinatorWriter): void {
    const retag = retagOf(side, all, output);
    for (const [topic, tag] of routed) {
      const local = side.topicOf(topic);
      if (local !== undefined && this.adopts(all[tag]?.vhost)) output.sources.topics.set(local.id, retag(tag));
    }
  }

  *keep(engine: Engine, output: CoordinatorWriter): Task {
    const { adopted, topics } = this.#plan;
    for (const record of recordsOf<AmqpRecord>(engine, AMQP_EXTENSION)) {
      if (record.type === 'sources')
        for (const [topic, tag] of record.routed) {
          const unit = adopted.get(vhostUnit(record.all[tag]?.vhost ?? ''));
          if (!unit || (unit.logs.has(output.log) && !topics.has(topic))) output.sources.topics.set(topic, tag);
        }
      else if (record.type === 'started' || !this.adopts(record.vhost)) yield* output.amqp(record);
      else if (output.log === coordinatorOfScope(record.vhost) && this.#isAddition(record.vhost, topologyKeyOf(record)))
        this.#additions.push(record as Change & { readonly vhost: string });
    }
  }

  *finish(outputs: ReadonlyMap<PartitionId, CoordinatorWriter>): Task {
    for (const addition of this.#additions) {
      const { vhost } = addition;
      const output = outputs.get(coordinatorOfScope(vhost)) as CoordinatorWriter;
      const change = this.#changeOf(addition);
      if (change === null) continue;
      yield* output.amqp({ ...change, vhost, ...(this.#withSecondaries.has(vhost) && { cut: [] }) });
      if (change.type === 'policy') yield* output.amqp({ type: 'reconfiguring', vhost, topic: change.topic });
    }
  }

  #changeOf({ vhost, ...change }: Change & { readonly vhost: string }): Change | null {
    const idOf = (queue: string): number | undefined => this.ownQueues.get(qualifiedName(vhost, queue));
    if (change.type === 'policy') return { ...change, topic: this.#host.init.amqp.topicOf(vhost)[0] };
    if (change.type === 'queue') {
      const id = idOf(change.definition.name);
      return id === undefined ? null : { type: 'queue', definition: change.definition, id };
    }
    if (change.type !== 'bound') return change;
    // The source decides how its own exchanges and queues are connected.
    const { source, destinationType, destination } = change.binding;
    const isKept = this.#isAddition(vhost, `${destinationType}/${destination}`)
      ? destinationType !== 'queue' || idOf(destination) !== undefined
      : this.#isAddition(vhost, `exchange/${source}`);
    return isKept ? change : null;
  }
}
