/** Decides which of the source's units a promotion adopts, and which of this cluster's they replace. */

import { groupBy } from '../../../src/base/collections.ts';
import { AUTH_NAMESPACE, documentKeys } from '../../../src/core/access/policy.ts';
import type { PartitionId, TopicId } from '../../../src/model/ids.ts';
import { mirrorKeys, readMirrorDocument } from '../../../src/model/mirror/documents.ts';
import type { TopicOrigin } from '../../../src/model/mirror/link.ts';
import type { Stage } from '../../../src/model/mirror/state.ts';
import type { QueueRef } from '../../../src/model/queues/queue.ts';
import type { Topic } from '../../../src/model/topics/topic.ts';
import type { MirrorHost } from '../host.ts';
import type { Refill } from './refill.ts';
import { counted, MQTT_UNIT, type Survey, scheduleUnit, titleOf, type Unit } from './survey.ts';

/** Bounds each list of writers, which is part of a topic's record. */
const WRITERS_MAX = 100;

export const isNamed = ({ kind }: Unit): boolean => kind === 'queue' || kind === 'parts';

export class Plan {
  readonly theirs: Survey;
  readonly own: Survey;
  readonly topics: ReadonlySet<TopicId>;
  /** The mirror ends. */
  readonly isWhole: boolean;
  /** By key. An own unit of MQTT or of a virtual host that is not dropped keeps what the source's lacks. */
  readonly adopted = new Map<string, Unit>();
  readonly dropped = new Map<string, Unit>();
  readonly logs = new Set<PartitionId>();
  /** The units that the selection of topics would split. */
  readonly splits: string[] = [];
  /** What needs `--force`. */
  readonly conflicts: string[] = [];
  readonly notCopied: string[] = [];
  readonly notes: string[] = [];
  /** Set if a restore returns messages to AMQP queues and MQTT sessions. */
  refill: Refill | undefined;
  readonly #host: MirrorHost;
  readonly #ownQueues: ReadonlyMap<string, Unit[]>;
  readonly #byDeadLetterTopic: ReadonlyMap<string | undefined, Unit[]>;
  #isRestore = false;

  constructor(host: MirrorHost, theirs: Survey, own: Survey, topics: readonly Topic[], isWhole: boolean) {
    this.#host = host;
    this.theirs = theirs;
    this.own = own;
    this.topics = new Set(topics.map(({ id }) => id));
    this.isWhole = isWhole;
    this.#ownQueues = groupBy([...own.units.values()].filter(isNamed), ({ name }) => name);
    for (const unit of theirs.units.values()) this.#decide(unit);
    for (const unit of own.units.values()) this.#decideOwn(unit);
    this.#byDeadLetterTopic = groupBy([...this.adopted.values()], ({ deadLetterTopic }) => deadLetterTopic);
    this.#checkUsers();
    if (this.adopted.size > 0 && !theirs.fitsMemory)
      this.conflicts.push("the source's queues and delayed messages may not fit in this cluster's memory");
  }

  get copied(): string[] {
    return [...new Set([...this.adopted.values()].map(titleOf))].filter(Boolean).sort();
  }

  /** Adopts the delayed messages of the same topics from the plan of a later cut instead. */
  takeSchedules(later: Plan): void {
    for (const [key, { kind }] of this.adopted) if (kind === 'schedule') this.adopted.delete(key);
    for (const unit of later.adopted.values()) if (unit.kind === 'schedule') this.#add(this.adopted, unit);
    for (const log of later.logs) this.logs.add(log);
    this.conflicts.push(...later.conflicts.filter((conflict) => !this.conflicts.includes(conflict)));
  }

  /** For a report: adds the plan of the topics that take their state from an earlier cut, which is promoted first. */
  addEarlier(earlier: Plan, { cut: { at }, scheduleCut }: Stage, hasDeletedTopic: boolean): void {
    const names = this.#topicsOf(earlier.topics).map(({ name }) => name);
    const reason = hasDeletedTopic
      ? 'the source has deleted a topic that they use'
      : 'later state may rest on records that are not copied';
    // A queue whose topics the source has deleted since, or keeps only for an undo, does not replace the earlier one.
    const isSuperseded = (later?: Unit): boolean =>
      [...(later?.topics ?? [])].every((topic) => hasDeletedTopic && earlier.topics.has(topic));
    for (const [key, unit] of earlier.adopted) if (isSuperseded(this.adopted.get(key))) this.#add(this.adopted, unit);
    this.splits.length = 0;
    this.conflicts.push(...earlier.conflicts);
    this.notCopied.push(
      ...earlier.notCopied,
      ...earlier.splits.map((split) => `the progress in ${names.join()}, which may be repeated: ${split}`),
    );
    this.notes.push(
      ...earlier.notes,
      `the queues${scheduleCut.at === at ? ' and delayed messages' : ''} of ${names.join(', ')} are ${Math.round((this.#host.context.now() - at) / 1_000)} s old, because ${reason}`,
    );
  }

  /** The adopted units in which the source's clients have finished or scheduled messages since an earlier plan. */
  usedSince({ adopted }: Plan): string[] {
    const useOf = (unit?: Unit): number => (unit?.counts.finished ?? 0) + (unit?.counts.scheduled ?? 0);
    return [...this.adopted.values()]
      .filter((unit) => useOf(unit) > useOf(adopted.get(unit.key)))
      .map((unit) => titleOf(unit) || unit.name);
  }

  /** Undefined if no adopted unit writes to the topic. */
  writersOf(topic: Topic): TopicOrigin['adopted'] {
    const schedule = this.adopted.get(scheduleUnit(topic));
    const queues = (this.#byDeadLetterTopic.get(topic.name) ?? []).flatMap((unit) =>
      this.#topicsOf(unit.topics).flatMap(({ id, name }) => (this.topics.has(id) ? `${name}/${unit.name}` : [])),
    );
    if (schedule === undefined && queues.length === 0) return undefined;
    const repeats = [...(schedule?.members ?? [])].slice(0, WRITERS_MAX);
    return { scheduled: schedule?.counts.scheduled ?? 0, repeats, queues: queues.slice(0, WRITERS_MAX) };
  }

  /** Drops this cluster's units with these keys, without adopting any in their place. */
  discard(keys: readonly string[]): void {
    for (const unit of keys.flatMap((key) => this.own.units.get(key) ?? [])) this.#add(this.dropped, unit);
  }

  /** For a restore: adopts these of the source's units in place of their namesakes. All else stays as it is. */
  restore(units: readonly Unit[], refill?: Refill): void {
    this.#isRestore = true;
    this.refill = refill;
    for (const { key } of refill?.unitsIn(this.theirs) ?? [])
      for (const log of this.own.units.get(key)?.logs ?? []) this.logs.add(log);
    for (const unit of units) {
      this.#add(this.adopted, unit);
      for (const own of this.#rivalsOf(unit)) this.#add(this.dropped, own);
    }
    this.#checkUsers();
  }

  /** A restored queue keeps its parts in the partitions that it has begun to consume since the backup. */
  dropsQueue(unit: string, ref: QueueRef): boolean {
    const parts = this.#isRestore && 'topic' in ref ? this.adopted.get(unit)?.members : undefined;
    return this.dropped.has(unit) && (!('topic' in ref) || (parts?.has(String(ref.partition)) ?? true));
  }

  #rivalsOf(unit: Unit): Unit[] {
    const namesakes = isNamed(unit) ? (this.#ownQueues.get(unit.name) ?? []) : [];
    return namesakes.filter((own) => own.key === unit.key || own.kind !== unit.kind);
  }

  /** Whether a queue of this name goes on with parts that it had before. */
  keepsQueue(name: string): boolean {
    return this.#ownQueues.get(name)?.some(({ key }) => !this.dropped.has(key)) ?? false;
  }

  #topicsOf(topics: Iterable<TopicId | string>): Topic[] {
    return [...topics].flatMap((topic) => this.#host.metadata.topic(topic) ?? []);
  }

  /** The topics without which a protocol's state is useless, by their names in this cluster. */
  #basisOf({ kind, name }: Unit): string[] {
    const { mqtt, amqp } = this.#host.init;
    return kind === 'mqtt' ? [mqtt.topic, mqtt.retainedTopic] : kind === 'vhost' ? [amqp.topicOf(name)[0]] : [];
  }

  #omit(unit: Unit, reason: string): void {
    if (titleOf(unit) !== '') this.notCopied.push(`${titleOf(unit)}: ${reason}`);
  }

  #decide(unit: Unit): void {
    const topics = this.#topicsOf(unit.topics);
    const isSelected = ({ id }: Topic): boolean => this.topics.has(id);
    if (topics.length === 0 ? !this.isWhole : !topics.some(isSelected)) return;
    const copying = topics.filter(({ mirror }) => mirror?.state === 'copying');
    const lacking = this.#basisOf(unit).find((name) => !copying.some((topic) => topic.name === name));
    const behind = [...topics, ...this.#topicsOf(unit.outcomes)].filter(
      (topic) => !isSelected(topic) && topic.mirror?.state === 'copying' && topic.mirror.id === copying[0]?.mirror?.id,
    );
    const rivals = this.#rivalsOf(unit);
    if (lacking !== undefined) this.#omit(unit, `it needs the topic ${lacking}, which is not mirrored`);
    else if (topics.length === 0 && unit.isPartial) this.#omit(unit, 'the topics are not mirrored');
    else if (behind.length > 0) {
      if (titleOf(unit) !== '') this.splits.push(`${titleOf(unit)} also uses ${behind.map(({ name }) => name).join()}`);
    } else if (rivals.some((own) => [...own.topics].some((topic) => !this.topics.has(topic)))) {
      this.#omit(unit, 'a queue of that name consumes other topics here');
      this.conflicts.push(this.notCopied.at(-1) as string);
    } else {
      if (unit.isPartial || !topics.every(isSelected)) this.#omit(unit, 'the part in topics that are not mirrored');
      this.#add(this.adopted, unit);
      for (const own of rivals) this.#add(this.dropped, own);
    }
  }

  #add(units: Map<string, Unit>, unit: Unit): void {
    units.set(unit.key, unit);
    for (const log of unit.logs) this.logs.add(log);
  }

  #decideOwn(unit: Unit): void {
    const basis = this.#basisOf(unit);
    const topics = this.#topicsOf(basis.length > 0 ? basis : unit.topics);
    const isSelected = topics.length > 0 && topics.every(({ id }) => this.topics.has(id));
    const predates = ({ name, mirror }: Topic): boolean =>
      unit.kind !== 'parts' ||
      readMirrorDocument(
        this.#host.metadata.documents,
        mirrorKeys.subscription(mirror?.id ?? '', `${name}/${unit.name}`),
      ) !== undefined;
    const isOutdated = isSelected && topics.every((topic) => topic.origin?.hasReturned && predates(topic));
    const isReplaced = this.adopted.has(unit.key) || this.dropped.has(unit.key);
    // Only this cluster's retained store moves to a read-only topic, and the source has made the same moves.
    const isRepetition = unit.kind === 'moves' && isSelected && this.adopted.has(MQTT_UNIT);
    if (isReplaced) for (const log of unit.logs) this.logs.add(log);
    if (isRepetition || (isOutdated && (isReplaced || isNamed(unit)))) this.#add(this.dropped, unit);
    if (isOutdated && unit.kind === 'queue' && !isReplaced)
      this.notes.push(`queue ${unit.name} is deleted, because the source no longer has it`);
    else if (isOutdated && unit.kind === 'parts' && !isReplaced)
      this.notes.push(`queue ${unit.name} no longer consumes ${topics[0]?.name}, as at the source`);
    else if (isReplaced && !isOutdated && unit.kind !== 'mqtt' && unit.counts.finished > 0)
      this.notes.push(
        `${unit.name} continues with the source's progress; ${counted(unit.counts.finished, 'message')} that were finished here may come again`,
      );
  }

  /** The broker acts for recorded users, and holds back a delayed message whose sender has no account. */
  #checkUsers(): void {
    const { security } = this.#host.init.requests;
    for (const unit of security.enabled ? this.adopted.values() : [])
      for (const user of unit.users.values()) {
        if (!user.account || this.#host.metadata.documents.get(AUTH_NAMESPACE, documentKeys.user(user.user))) continue;
        const problem = `the account ${user.user}, for which the broker serves ${titleOf(unit)}`;
        this.notCopied.push(problem);
        if (unit.kind === 'schedule') this.conflicts.push(`${problem}, is missing here`);
      }
  }
}
