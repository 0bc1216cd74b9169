/**
 * Decides what a restore with consumers brings back, and what it does to each consumer. A topic of the backup is either
 * filled again, or stays as it is because the cluster still has its records at the same offsets. Planning changes nothing.
 */

import { quoteShort } from '../base/text.ts';
import { CallboardError } from '../client/index.ts';
import { componentsOf } from '../model/components/components.ts';
import type { TopicId } from '../model/ids.ts';
import { matchesGlob } from '../model/mirror/spec.ts';
import type { Standing } from '../model/operations/backup.ts';
import { type Dependent, droppedFor, foldDependents, handlesMessages } from '../model/operations/dependents.ts';
import type { Impact } from '../model/operations/impact.ts';
import { consumerText, countText, messagesText } from '../model/operations/impact-text.ts';
import { existsText, groupOfState, type RestoredQueue, restoredBefore } from '../model/operations/restored-topics.ts';
import { retryTopicOf } from '../model/queues/named-queue.ts';
import { eraseWithinMsOf } from '../model/topics/erasure.ts';
import { isCompacted, type Topic } from '../model/topics/topic.ts';
import type { BackedUpQueue } from './contents.ts';
import { type Consumer, keyOf, repeatsOf } from './repeats.ts';
import { holdsChangesFor, planRewind, type Rewind, rewoundGroups } from './rewind.ts';
import { call } from './run.ts';
import { checkRetention, namesOf, offsetsOf, type Restore, refusal, repeatedFor } from './selective.ts';

const TOPICS_PER_REQUEST = 100;

export class ConsumerPlan {
  /** The topics whose records are copied. */
  readonly filled = new Map<TopicId, Topic>();
  /** An earlier run has restored these, and the first kind still waits for its name. */
  readonly pending: Topic[] = [];
  readonly unchanged: Topic[] = [];
  /** The queues that return in the filled topics, and those that return in all their topics. */
  readonly queues: BackedUpQueue[] = [];
  readonly wholeQueues: BackedUpQueue[] = [];
  readonly rewinds: Rewind[] = [];
  readonly notes: string[] = [];
  readonly #restore: Restore;
  readonly #standings = new Map<TopicId, Standing>();
  readonly #rewound = new Set<string>();
  readonly #repeated: Dependent[] = [];
  readonly #dropped: Dependent[] = [];
  readonly #consequences = new Set<string>();

  /** @throws CallboardError if the restore is refused. */
  static async of(restore: Restore, topics: readonly Topic[]): Promise<ConsumerPlan> {
    const plan = new ConsumerPlan(restore);
    const all = [...restore.backup.topics.values()];
    await plan.#inspect(all);
    for (const topic of topics) if (groupOfState(topic.name) === undefined) plan.#select(topic);
    const named = plan.#namedQueues();
    for (const queue of named) plan.#selectTopicsOf(queue);
    for (const [group, replaces] of rewoundGroups(restore, topics)) plan.#selectStateOf(group, replaces);
    checkRetention(restore, plan.unchanged);
    for (const queue of restore.backup.queues.values()) await plan.#decideQueue(queue, named.has(queue));
    for (const group of plan.#rewound) plan.rewinds.push(await planRewind(restore, group, plan));
    await plan.#inspect([...plan.filled.values()], plan.notes);
    await plan.#assess();
    return plan;
  }

  private constructor(restore: Restore) {
    this.#restore = restore;
  }

  standingOf({ id }: Topic): Standing {
    return this.#standings.get(id) as Standing;
  }

  /** The cluster's topic that has this one's records at their offsets. */
  stayingFor(topic: Topic | undefined): Topic | undefined {
    const stays = topic && !this.filled.has(topic.id) && ['same', 'restored'].includes(this.standingOf(topic));
    return stays ? this.#restore.cluster.topics.get(topic.name) : undefined;
  }

  /** The restore itself needs only a right on the cluster, but the command cannot plan with a topic that it does not see. */
  checkVisible(topic: Topic): void {
    if (['absent', 'pending'].includes(this.standingOf(topic)) || this.#restore.cluster.topics.has(topic.name)) return;
    throw new CallboardError('TOPIC_DENIED', `this restore needs the right to describe topic ${topic.name}`);
  }

  get impact(): Impact {
    const effects = [
      ...foldDependents(this.#dropped).map(droppedFor),
      ...foldDependents(this.#repeated).map(repeatedFor),
    ];
    return { deleted: 0, effects, notes: [...this.#consequences] };
  }

  async #inspect(topics: readonly Topic[], notes: string[] = []): Promise<void> {
    for (let at = 0; at < topics.length; at += TOPICS_PER_REQUEST) {
      const some = topics.slice(at, at + TOPICS_PER_REQUEST);
      const reply = await this.#restore.copy.step(
        'inspect',
        some.map((topic) => ({ type: 'topic', topic })),
      );
      for (const [index, { id }] of some.entries()) this.#standings.set(id, reply.standings?.[index] as Standing);
      notes.push(...reply.notes);
    }
  }

  // ---- topics

  #select(topic: Topic): void {
    const { cluster, choice } = this.#restore;
    const standing = this.standingOf(topic);
    const mayMerge = cluster.isSource || (choice.consumers ?? choice.queues ?? choice.plugins) !== undefined;
    if (standing === 'absent' || (standing === 'newer' && mayMerge)) this.filled.set(topic.id, topic);
    else if (standing === 'pending') this.pending.push(topic);
    else if (standing !== 'restored') throw refusal(existsText(topic.name));
    else if (!namesOf(this.unchanged).includes(topic.name)) {
      this.unchanged.push(topic);
      this.notes.push(restoredBefore(topic.name));
    }
  }

  #selectUnlessStaying(topic: Topic): void {
    this.checkVisible(topic);
    if (this.stayingFor(topic) === undefined) this.#select(topic);
  }

  #namedQueues(): Set<BackedUpQueue> {
    const { backup, choice } = this.#restore;
    const all = [...backup.queues.values()].filter(({ isOutcomeList }) => !isOutcomeList);
    return new Set(
      (choice.queues ?? []).flatMap((pattern) => {
        const found = all.filter((queue) => matchesGlob(pattern, queue.name) && this.#topicsOf(queue).length > 0);
        if (found.length > 0) return found;
        throw refusal(
          `backup ${backup.manifest.id} has no native queue or job queue with a topic that matches ${quoteShort(pattern)}; see "callboard backup list --contents"`,
        );
      }),
    );
  }

  #topicsOf({ unfinished }: BackedUpQueue): Topic[] {
    return [...unfinished.keys()].flatMap((topic) => this.#restore.backup.topics.get(topic) ?? []);
  }

  #selectTopicsOf(queue: BackedUpQueue): void {
    for (const topic of this.#topicsOf(queue)) this.#selectUnlessStaying(topic);
    for (const topic of this.#restore.backup.topics.values())
      if (queue.outputs.includes(topic.name) && this.standingOf(topic) !== 'other') this.#selectUnlessStaying(topic);
  }

  /** A component's state is only right together with its positions, so all of it comes from the backup, or none. */
  #selectStateOf(group: string, replaces: boolean): void {
    const { backup, cluster } = this.#restore;
    const state = [...backup.topics.values()].filter(({ name }) => groupOfState(name) === group);
    for (const topic of state) this.checkVisible(topic);
    const isDone = (topic: Topic): boolean => ['restored', 'pending'].includes(this.standingOf(topic));
    const live = [...cluster.topics.keys()].filter((name) => groupOfState(name) === group);
    const restored = state.filter((topic) => this.standingOf(topic) === 'restored');
    const isRepeated = state.every(isDone) && live.length === restored.length;
    if (!replaces && isRepeated) {
      for (const topic of state) this.#select(topic);
      return;
    }
    if (!replaces && live.length > 0)
      throw refusal(
        `topic ${live[0]} exists, and holds state that belongs to the present positions of ${group}; to put state and positions back together, stop it and use --plugins ${group.slice('plugin.'.length)}, or give another name with --as`,
      );
    for (const topic of state)
      if (this.standingOf(topic) === 'pending') this.pending.push(topic);
      else this.filled.set(topic.id, topic);
    for (const id of backup.groups.get(group)?.keys() ?? []) {
      const topic = backup.topics.get(id);
      if (topic?.name.startsWith(`${group}.`) && !state.includes(topic) && !holdsChangesFor(group, topic.name))
        this.#selectUnlessStaying(topic);
    }
    this.#rewound.add(group);
  }

  // ---- queues

  async #decideQueue(queue: BackedUpQueue, isNamed: boolean): Promise<void> {
    const { cluster, copy } = this.#restore;
    const { name, isIndexed } = queue;
    const topics = this.#topicsOf(queue);
    const isDone = topics.some((topic) => this.standingOf(topic) === 'pending');
    if (isNamed ? isDone : !topics.some(({ id }) => this.filled.has(id))) return;
    // Otherwise one redrive would make the queue start again in the restored topic, and repeat all that it had finished.
    const isOwnRetry = (topic: Topic): boolean =>
      topic.name === retryTopicOf(name) && this.stayingFor(topic) !== undefined;
    const replaced = namesOf(topics.filter((topic) => isNamed || this.filled.has(topic.id) || isOwnRetry(topic)));
    const isWhole = isNamed || isIndexed;
    const restored: RestoredQueue = { name, isIndexed, topics: replaced, isOptional: !isNamed };
    const onlyAddsParts = !isWhole && cluster.queues.get(name) === 'partition';
    const [obstacle] = onlyAddsParts ? [] : (await copy.step('checkQueue', [restored])).notes;
    if (obstacle !== undefined) this.#consequences.add(obstacle);
    else if (isWhole) await this.#restoreWhole(queue, topics);
    else this.queues.push(queue);
  }

  async #restoreWhole(queue: BackedUpQueue, topics: readonly Topic[]): Promise<void> {
    const { backup, cluster, run } = this.#restore;
    const { name, unfinished, lowest } = queue;
    this.wholeQueues.push(queue);
    for (const topic of topics.filter(({ id }) => !this.filled.has(id))) {
      const live = this.stayingFor(topic);
      const begins = live && (await offsetsOf(run, live, 'begin'));
      const deleted = topic.partitions.reduce((sum, log, index) => {
        const { begin, end } = backup.spanOf(log);
        return sum + Math.max(0, Math.min(end, begins?.[index] ?? end) - Math.max(begin, lowest.get(log) ?? end));
      }, 0);
      const unconsumed = Math.min(deleted, unfinished.get(topic.id) ?? 0);
      if (unconsumed > 0) {
        this.#dropped.push({ kind: 'queue', name, unconsumed });
        this.#consequences.add(
          `Topic ${topic.name} no longer has some messages of queue ${name}. To read them, restore it with --topics and --as.`,
        );
      }
      const erases = live && eraseWithinMsOf({ topic: (one) => cluster.topics.get(String(one)) }, live) !== undefined;
      if (live && (erases || isCompacted(live.settings)))
        this.#consequences.add(
          `Queue ${name} does not get the messages that were ${erases ? 'erased' : 'compacted'} in ${topic.name} since the backup.`,
        );
    }
  }

  // ---- consequences

  /** The consumers that get their position back in a topic, with what they had not finished there. */
  #continuingIn(topic: Topic): Dependent[] {
    const { backup } = this.#restore;
    const components = componentsOf(backup.documents);
    const queues = [...this.queues, ...this.wholeQueues].flatMap(({ name, unfinished, isOutcomeList }): Dependent[] => {
      const unconsumed = unfinished.get(topic.id);
      return unconsumed === undefined || isOutcomeList ? [] : [{ kind: 'queue', name, unconsumed }];
    });
    const groups = [...backup.groups].flatMap(([group, topics]): Dependent[] => {
      const positions = this.filled.has(topic.id) ? topics.get(topic.id) : undefined;
      if (positions === undefined) return [];
      const { kind, name } = components.ownerOfGroup(group) ?? { kind: 'group' as const, name: group };
      const unconsumed = topic.partitions.reduce((sum, log, index) => {
        const { begin, end } = backup.spanOf(log);
        return sum + Math.max(0, end - Math.max(begin, positions.get(index)?.offset ?? 0));
      }, 0);
      return [{ kind, name, unconsumed }];
    });
    return [...groups, ...queues];
  }

  async #assess(): Promise<void> {
    const { backup, cluster, run } = this.#restore;
    const filled = [...this.filled.values()].filter(({ name }) => groupOfState(name) === undefined);
    const topics = new Set([...filled, ...this.wholeQueues.flatMap((queue) => this.#topicsOf(queue))]);
    const continuing = new Map([...topics].map((topic) => [topic.id, this.#continuingIn(topic)]));
    for (const one of foldDependents([...continuing.values()].flat()))
      this.#consequences.add(
        `Back at the position of the backup: ${consumerText(one)}, with ${messagesText(one.unconsumed)} unfinished.`,
      );
    for (const { consumer, repeated, notes } of this.rewinds) {
      if (repeated > 0) this.#repeated.push({ ...consumer, unconsumed: repeated });
      for (const note of notes) this.#consequences.add(note);
    }
    if (this.#consequences.size > 0)
      this.#consequences.add('Messages that were finished after the backup are delivered again.');
    const continues = (consumer: Consumer, { id }: Topic): boolean =>
      consumer.name === '' || (continuing.get(id)?.some((one) => keyOf(one) === keyOf(consumer)) ?? false);
    const { repeats } = await repeatsOf(backup, cluster, run, filled, continues);
    this.#repeated.push(...repeats);
    for (const one of foldDependents(repeats))
      this.#consequences.add(`No position is restored for ${consumerText(one)}, which starts as in a new topic.`);
    for (const topic of filled) await this.#assessTopic(topic);
  }

  async #assessTopic(topic: Topic): Promise<void> {
    const { backup, cluster, run } = this.#restore;
    const { id, name } = topic;
    const { delayed = 0, repeats = 0 } = backup.schedules.get(id) ?? {};
    if (delayed + repeats > 0)
      this.#consequences.add(
        `Topic ${name} gets back ${countText(delayed, 'delayed message')} and ${countText(repeats, 'repeating message')}.`,
      );
    if (backup.mapped.has(id))
      this.#consequences.add(
        `The AMQP queues and MQTT sessions that still exist get back the messages of ${name} that they had not finished at the backup, and may repeat others.`,
      );
    const newer = cluster.topics.get(name);
    if (newer === undefined) return;
    const sum = async (at: 'begin' | 'end') => (await offsetsOf(run, newer, at)).reduce((all, one) => all + one, 0);
    const count = (await sum('end')) - (await sum('begin'));
    this.#consequences.add(
      `Topic ${name} was created again after the backup. Its ${messagesText(count)} follow the restored ones, at new offsets.`,
    );
    const { dependents } = await call(run, { call: 'dependents', of: 'topic', name });
    for (const one of dependents.filter(handlesMessages)) {
      const finished = count * (one.consumers ?? 1) - one.unconsumed;
      if (finished > 0) this.#repeated.push({ ...one, unconsumed: finished });
    }
  }
}
