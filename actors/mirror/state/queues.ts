/**
 * Decides where each queue goes, and has the owners of the records write the merged state of the queue coordinators. It has
 * the state of one coordinator of one side in memory at a time.
 */
import type { Follower } from '../../../src/core/delivery/following.ts';
import type { Queue } from '../../../src/core/delivery/queue.ts';
import type { PartitionId, TopicId } from '../../../src/model/ids.ts';
import { coordinatorOfScope } from '../../../src/model/queues/queue.ts';
import { AMQP_EXTENSION } from '../../amqp/contract.ts';
import { AmqpMerge, type AmqpPlan } from '../../amqp/coordinator/translation.ts';
import type { Task } from '../../messaging/task.ts';
import { MQTT_EXTENSION } from '../../mqtt/contract.ts';
import { MqttMerge } from '../../mqtt/coordinator/translation.ts';
import type { CoordinatorRecord, Engine } from '../../queue-coordinator/engine.ts';
import { copyQueues, MergedState, type Route, recordsOf } from '../../queue-coordinator/translation.ts';
import type { MirrorHost } from '../host.ts';
import type { Entries } from './entries.ts';
import type { Plan } from './plan.ts';
import { SnapshotWriter } from './snapshot-writer.ts';
import { homeOf, MQTT_UNIT, movesUnit, unitOfQueue, vhostUnit } from './survey.ts';

type Routes = ReadonlyMap<number, Route | null>;

class Output extends MergedState {
  readonly writer: SnapshotWriter<CoordinatorRecord>;
  readonly mqtt: MqttMerge;

  constructor(host: MirrorHost, log: PartitionId, token: string, { adopted, topics, own, theirs }: Plan) {
    super(log, (record) => this.writer.add(record));
    this.writer = new SnapshotWriter(host, log, token);
    this.mqtt = new MqttMerge({
      isAdopted: adopted.has(MQTT_UNIT),
      topics,
      ownPrefixes: own.prefixes.get(log),
      sourcePrefixes: theirs.prefixes.get(log),
    });
  }
}

const amqpPlanOf = ({ adopted, dropped, own, topics }: Plan): AmqpPlan => ({
  ownSources: own.sources,
  adopts: (vhost) => adopted.has(vhostUnit(vhost)) || dropped.has(vhostUnit(vhost)),
  adds(vhost, member) {
    const unit = vhostUnit(vhost);
    const isOwn = !dropped.has(unit) && own.units.get(unit)?.members.has(member) === true;
    return isOwn && !adopted.get(unit)?.members.has(member);
  },
  keepsRouting(vhost, log, topic) {
    const unit = adopted.get(vhostUnit(vhost));
    return unit === undefined ? !dropped.has(vhostUnit(vhost)) : unit.logs.has(log) && !topics.has(topic);
  },
});

export class QueueMerge {
  readonly #plan: Plan;
  readonly #source: Entries;
  readonly #own: Entries;
  readonly #outputs: ReadonlyMap<PartitionId, Output>;
  readonly #amqp: AmqpMerge;
  #lastId: number;

  constructor(plan: Plan, source: Entries, own: Entries, logs: readonly PartitionId[], token: string) {
    const { host } = own.side;
    this.#plan = plan;
    this.#source = source;
    this.#own = own;
    this.#outputs = new Map(logs.map((log) => [log, new Output(host, log, token, plan)]));
    this.#amqp = new AmqpMerge(host.init, amqpPlanOf(plan));
    this.#lastId = Math.max(plan.own.lastQueueId, Math.floor(host.context.now()) * 1_000);
  }

  *install(): Task {
    const outputs = this.#outputs;
    const { refill } = this.#plan;
    const merge = { outputs, amqp: this.#amqp, nextQueueId: () => ++this.#lastId };
    if (refill)
      for (const log of outputs.keys()) yield* this.#own.side.withQueues(log, (one) => refill.findReceivers(one));
    for (const log of outputs.size > 0 || refill ? new Set([...this.#source.side.queueLogs, ...outputs.keys()]) : []) {
      const output = outputs.get(log);
      yield* this.#source.side.withQueues(log, (engine) => this.#adopt(engine, output));
      if (refill) yield* this.#source.side.withQueues(log, (engine) => refill.collect(engine, merge));
      if (output) yield* this.#own.side.withQueues(log, (engine) => this.#keep(engine, output));
      if (output && refill) yield* refill.write(output);
    }
    for (const output of outputs.values()) {
      if (refill) yield* refill.write(output);
      refill?.follow(output, merge);
      yield* output.addExtension(MQTT_EXTENSION, output.mqtt.finish());
      yield* output.addExtension(AMQP_EXTENSION, this.#amqp.finish(output.log));
      yield* output.finish(this.#lastId);
      yield* output.writer.finish();
    }
  }

  // ---- the source's state

  *#adopt(engine: Engine, output: Output | undefined): Task {
    const entries = this.#source;
    const routes = routesOf(engine, (queue) => this.#adoptedRoute(queue, engine.log));
    yield* copyQueues(engine, entries, routes);
    if (output === undefined) return;
    const { topicOf, logOf, endOf } = entries;
    const ids = { topicOf, logOf, endOf, queueOf: (queue: number) => routes.get(queue)?.id };
    const adoptsMqtt = this.#plan.adopted.has(MQTT_UNIT);
    if (adoptsMqtt) yield* output.addExtension(MQTT_EXTENSION, output.mqtt.adopt(engine, ids));
    yield* output.addExtension(AMQP_EXTENSION, this.#amqp.adopt(engine, ids));
    this.#copyFollowers(engine, entries, routes, output, adoptsMqtt);
    const { side } = entries;
    yield* output.adoptMoves(engine, entries, (target) =>
      this.#plan.adopted.has(movesUnit(side.topicOf(side.ownerOf(target))?.id)),
    );
  }

  #adoptedRoute(queue: Queue, log: PartitionId): Route | null {
    const { side } = this.#source;
    const { ref, extension } = queue;
    const output = this.#outputs.get(homeOf(side, queue, log) as PartitionId);
    if (output === undefined || queue.kept || !this.#plan.adopted.has(unitOfQueue(side, ref))) return null;
    const route = { id: ++this.#lastId, output };
    if (extension === MQTT_EXTENSION) return { ...route, retag: output.mqtt.retagOf(ref) };
    if (extension !== AMQP_EXTENSION) return { ...route, retag: (tag) => tag };
    return { ...route, retag: this.#amqp.retagOf(this.#plan.theirs.sources.get(log) ?? [], this.#source, output.log) };
  }

  // ---- this cluster's state

  *#keep(engine: Engine, output: Output): Task {
    const { dropped, topics } = this.#plan;
    const { side } = this.#own;
    const routes = routesOf(engine, (queue) => this.#ownRoute(queue, output));
    yield* copyQueues(engine, this.#own, routes);
    if (!dropped.has(MQTT_UNIT)) yield* output.addExtension(MQTT_EXTENSION, output.mqtt.keep(engine));
    yield* output.addExtension(AMQP_EXTENSION, this.#amqp.keep(engine));
    this.#copyFollowers(engine, this.#own, routes, output, !dropped.has(MQTT_UNIT));
    for (const name of engine.extensions.keys())
      if (name !== MQTT_EXTENSION && name !== AMQP_EXTENSION) yield* output.addExtension(name, recordsOf(engine, name));
    yield* output.keepMoves(engine, (target) => !dropped.has(movesUnit(side.ownerOf(target))));
    yield* output.keepEpochs(engine, (log) => !topics.has(side.ownerOf(log) as TopicId));
  }

  #ownRoute({ id, ref, remains }: Queue, output: Output): Route | null {
    const { adopted, own } = this.#plan;
    const unit = unitOfQueue(this.#own.side, ref);
    if (this.#plan.dropsQueue(unit, ref)) return null;
    if ('topic' in ref) return { id, output };
    if (ref.extension === MQTT_EXTENSION) return output.mqtt.keepsQueue(ref) ? { id, output } : null;
    if (ref.extension !== AMQP_EXTENSION || !adopted.has(unit)) return { id, output };
    if (remains !== undefined || !this.#amqp.addsQueue(ref)) return null;
    const primary = this.#outputs.get(coordinatorOfScope(ref.scope ?? '')) as Output;
    const retag = this.#amqp.retagOf(own.sources.get(output.log) ?? [], this.#own, primary.log);
    this.#amqp.queueAdded(ref, ++this.#lastId);
    return { id: this.#lastId, output: primary, retag };
  }

  // ---- both

  #copyFollowers({ state }: Engine, entries: Entries, routes: Routes, output: Output, withMqtt: boolean): void {
    const { followers, following, routed } = state;
    const { side } = entries;
    const localOf = (follower: Follower, topic: TopicId): Follower | undefined => {
      if (typeof follower === 'number') return routes.get(follower)?.id;
      return (follower === MQTT_EXTENSION ? withMqtt : this.#amqp.routes(output.log, topic)) ? follower : undefined;
    };
    for (const [id, all] of followers)
      for (const follower of all) {
        const topic = side.topicOf(id);
        const local = topic && localOf(follower, topic.id);
        const starts = following.starts.get(id)?.get(follower);
        const nextIn = (log: PartitionId): number =>
          Math.min(entries.endOf(log), Math.max(routed.get(log) ?? 0, starts?.get(log) ?? 0));
        if (topic && local) output.follow(topic, local, side.partitionsOf(id).map(nextIn));
      }
  }
}

const routesOf = ({ state }: Engine, routeOf: (queue: Queue) => Route | null): Routes =>
  new Map([...state.queues].map(([id, queue]) => [id, routeOf(queue)]));
