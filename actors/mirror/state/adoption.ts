/**
 * Puts the copied state into effect together with its topics. A document suspends the owners of the affected state logs
 * until each log has a merged snapshot and the topics are writable. An attempt reads this cluster's own state only up to
 * the recorded ends, so another one can always start over.
 */

import type { PartitionId, TopicId } from '../../../src/model/ids.ts';
import { type Mirror, rewindOf } from '../../../src/model/mirror/documents.ts';
import type { MirrorLink } from '../../../src/model/mirror/link.ts';
import { type Adoption, adoptionOf, type SavedCut } from '../../../src/model/mirror/state.ts';
import { RELOCATION_LOG } from '../../../src/model/queues/queue.ts';
import type { Topic } from '../../../src/model/topics/topic.ts';
import type { Task } from '../../messaging/task.ts';
import { freshUuid } from '../../uuid.ts';
import { attempt, MirrorError, type MirrorHost } from '../host.ts';
import { lastAnchorOf, measure } from '../local-log.ts';
import type { StateCopy } from './copy.ts';
import { installDefinitions, installPositions } from './definitions.ts';
import { Entries } from './entries.ts';
import { Plan } from './plan.ts';
import { damage, Side } from './side.ts';
import { stagesOf } from './stages.ts';
import { Survey, type Unit } from './survey.ts';
import {
  abandonAdoption,
  beginAdoption,
  isQueueLog,
  markInUse,
  storeAdoption,
  suspendLogs,
  writeMerged,
} from './suspension.ts';

export interface AdoptionOwner {
  readonly mirror: Mirror;
  readonly state: StateCopy;
  readonly copying: Topic[];
  /** Ends the mirror, which then creates no more topics. */
  end(): Task;
}

export class Adopter {
  readonly #host: MirrorHost;
  readonly #owner: AdoptionOwner;

  constructor(host: MirrorHost, owner: AdoptionOwner) {
    this.#host = host;
    this.#owner = owner;
  }

  get #running(): Adoption | undefined {
    const adoption = adoptionOf(this.#host.metadata.documents);
    return adoption?.mirror === this.#owner.mirror.id ? adoption : undefined;
  }

  #selected(topics: Adoption['topics']): Topic[] {
    const ids = topics && new Set(topics);
    return this.#owner.copying.filter(({ id }) => ids?.has(id) ?? true);
  }

  /** What a promotion of the topics, or of all, would do now. Null if no state is copied. */
  *preview(topics: readonly TopicId[] | null, isPlanned: boolean): Task<Plan | null> {
    const { state } = this.#owner;
    if (state.saved === undefined) return null;
    const own = yield* Side.own(this.#host);
    return state.saved ? yield* state.reading(this.#preview(state.cuts, own, topics, isPlanned)) : null;
  }

  *#preview(cuts: readonly SavedCut[], own: Side, topics: Adoption['topics'], isPlanned: boolean): Task<Plan> {
    const host = this.#host;
    const [latest] = cuts as [SavedCut];
    const selected = this.#selected(topics);
    const whole = yield* this.#plan(latest, own, topics);
    const surveys = new Map([[latest, whole.theirs]]);
    const adopter = this;
    function* survey(cut: SavedCut): Task<Survey> {
      if (!surveys.has(cut)) surveys.set(cut, yield* adopter.#survey(cut));
      return surveys.get(cut) as Survey;
    }
    const earlier = (yield* stagesOf(host, cuts, { topics: selected, isPlanned }, survey)).slice(0, -1);
    if (earlier.length === 0 || whole.splits.length > 0) return whole;
    const held = new Set(earlier.flatMap((stage) => stage.topics).filter((topic) => !latest.gone?.includes(topic)));
    const plan = new Plan(
      host,
      whole.theirs,
      whole.own,
      selected.filter(({ id }) => !held.has(id)),
      topics === null,
    );
    for (const stage of earlier) {
      const topics = this.#selected(stage.topics);
      const older = new Plan(host, yield* survey(stage.cut), whole.own, topics, false);
      older.takeSchedules(new Plan(host, yield* survey(stage.scheduleCut), whole.own, topics, false));
      plan.addEarlier(
        older,
        stage,
        stage.topics.some((topic) => latest.gone?.includes(topic)),
      );
    }
    return plan;
  }

  #survey(cut: SavedCut): Task<Survey> {
    const { state, mirror } = this.#owner;
    return Survey.of(Side.source(this.#host, cut.logs, state.topicOf(cut), this.#host.topicsOf(mirror)));
  }

  *#plan(cut: SavedCut, own: Side, topics: Adoption['topics']): Task<Plan> {
    return new Plan(
      this.#host,
      yield* this.#survey(cut),
      yield* Survey.of(own),
      this.#selected(topics),
      topics === null,
    );
  }

  /** Makes the topics, or all, writable. Calls of this and of {@link resume} must not overlap. */
  *promote(topics: readonly TopicId[] | null, plan: Plan | null, wasPlanned: boolean): Task {
    yield* this.resume();
    const { mirror } = this.#owner;
    if (this.#selected(topics).length === 0 && (topics !== null || mirror.state === 'promoted')) return;
    if (plan === null) {
      if (topics === null) yield* this.#owner.end();
      return yield* this.#makeWritable({ topics, wasPlanned }, undefined);
    }
    const adoption = yield* beginAdoption(this.#host, { mirror: mirror.id, topics, logs: [...plan.logs], wasPlanned });
    yield* this.#owner.state.reading(this.#run(adoption));
  }

  /** Finishes an interrupted promotion. The new token fences the attempt of a deposed node. */
  *resume(): Task {
    const before = this.#running;
    if (before === undefined) return;
    if (before.discards !== undefined) return yield* this.abandon();
    const adoption = { ...before, token: freshUuid(this.#host.context.random) };
    yield* storeAdoption(this.#host, before, adoption);
    yield* this.#owner.state.reading(this.#run(adoption));
  }

  /** Removes units of this cluster's own state. */
  *discard(units: readonly Unit[]): Task {
    yield* this.resume();
    if (units.length === 0) return;
    const logs = [...new Set(units.flatMap((unit) => [...unit.logs]))];
    const { id: mirror } = this.#owner.mirror;
    const discards = units.map(({ key }) => key);
    yield* beginAdoption(this.#host, { mirror, topics: [], logs, discards });
    yield* this.abandon();
  }

  /** Gives up an interrupted promotion. The logs get this cluster's own state back. */
  *abandon(): Task {
    const before = this.#running;
    if (before === undefined || before.isInstalled) return yield* this.resume();
    yield* abandonAdoption(this.#host, before);
  }

  /** The logs stay suspended from one stage to the next, which takes the state of the one before as this cluster's own. */
  *#run(begun: Adoption): Task {
    const adoption = begun.cut === undefined && !begun.isInstalled ? yield* this.#chooseStages(begun) : begun;
    const { topics, isInstalled, cut = this.#owner.state.saved, later: [next, ...later] = [] } = adoption;
    const { scheduleCut = cut } = adoption;
    if (topics === null) yield* this.#owner.end();
    const plan = cut && scheduleCut && !isInstalled ? yield* this.#install(adoption, cut, scheduleCut) : undefined;
    yield* this.#makeWritable(adoption, scheduleCut, plan);
    if (next === undefined) return yield* storeAdoption(this.#host, adoption, null);
    const following = { ...adoption, ...next, later, ends: [], isInstalled: false };
    yield* storeAdoption(this.#host, adoption, following);
    yield* this.#run(following);
  }

  *#chooseStages(adoption: Adoption): Task<Adoption> {
    const { cuts } = this.#owner.state;
    if (cuts.length === 0) throw damage('the copied state was deleted');
    const selection = { topics: this.#selected(adoption.topics), isPlanned: adoption.wasPlanned ?? false };
    const stages = yield* stagesOf(this.#host, cuts, selection, (cut) => this.#survey(cut));
    const [first, ...later] = stages.map((stage) =>
      stage === stages.at(-1) ? { ...stage, topics: adoption.topics } : stage,
    );
    const staged = { ...adoption, ...first, later };
    yield* storeAdoption(this.#host, adoption, staged);
    return staged;
  }

  *#install(begun: Adoption, cut: SavedCut, scheduleCut: SavedCut): Task<Plan> {
    const host = this.#host;
    const { state, mirror } = this.#owner;
    const adoption = yield* suspendLogs(host, begun);
    const own = yield* Side.own(host, new Map(adoption.ends));
    const plan = yield* this.#plan(cut, own, adoption.topics);
    if (scheduleCut.at !== cut.at) plan.takeSchedules(yield* this.#plan(scheduleCut, own, adoption.topics));
    const logs = [...new Set([...adoption.logs, ...plan.logs])];
    if (logs.length > adoption.logs.length) {
      yield* storeAdoption(this.#host, adoption, { ...adoption, logs });
      return yield* this.#install({ ...adoption, logs }, cut, scheduleCut);
    }
    yield* markInUse(host, logs);
    const topics = this.#selected(adoption.topics);
    const used = new Set([...plan.adopted.values()].flatMap((unit) => [...unit.topics]));
    const rewind = rewindOf(host.metadata.documents, mirror.id);
    const limits = new Map(rewind !== undefined && rewind.at >= cut.at ? rewind.ends : []);
    const ends = yield* host.map(
      topics.flatMap(({ id, name, partitions }) =>
        used.has(id) ? partitions.map((log, index) => ({ log, limit: limits.get(name)?.[index] })) : [],
      ),
      function* ({ log, limit = Number.POSITIVE_INFINITY }) {
        const { offset } = yield* host.partition<'found'>(log, { type: 'confirm' });
        return [log, Math.min(offset, limit)] as const;
      },
    );
    const sideOf = (one: SavedCut): Side => Side.source(host, one.logs, state.topicOf(one), topics);
    yield* writeMerged(adoption, plan, new Entries(sideOf(cut), new Map(ends)), own, sideOf(scheduleCut));
    yield* installDefinitions(host, mirror, plan, state.definitionsOf(cut));
    const reached = topics.filter(({ id }) => !cut.behind?.includes(id));
    yield* installPositions(host, reached, state.definitions);
    yield* storeAdoption(this.#host, adoption, { ...adoption, isInstalled: true });
    return plan;
  }

  *#makeWritable(
    { topics, wasPlanned = false }: Pick<Adoption, 'topics' | 'wasPlanned'>,
    cut: SavedCut | undefined,
    plan?: Plan,
  ): Task {
    const adoptedTo = cut?.logs
      .filter(([log]) => !isQueueLog(log) && log !== RELOCATION_LOG)
      .map(([log, , end]) => [log, end] as const);
    const host = this.#host;
    const promotedAt = Math.floor(host.context.now());
    yield* host.map(this.#selected(topics), function* (copy) {
      const { id: topic, partitions, mirror, origin } = copy;
      const ends = yield* host.map(origin ? partitions : [], (log) => attempt(measure(host, log)));
      const copiedTo = ends.map((found) => (found instanceof MirrorError ? 0 : found.end));
      // A checksum only saves a later reversal some work, so the promotion does not wait for the remote store.
      const lastChecksums = yield* host.map([...copiedTo.entries()], function* ([index, end]) {
        const last = yield* attempt(lastAnchorOf(host, partitions[index] as PartitionId, end, { localOnly: true }));
        return last instanceof MirrorError ? -1 : (last.anchor?.crc ?? -1);
      });
      const link = { ...(mirror as MirrorLink), state: 'promoted' } as const;
      const adopted = !cut?.behind?.includes(topic) && plan?.writersOf(copy);
      const promoted = origin && {
        origin: {
          ...origin,
          copiedTo,
          lastChecksums,
          wasPlanned,
          promotedAt,
          ...(adoptedTo && { adoptedTo }),
          ...(adopted && { adopted }),
        },
      };
      yield* host.changeTopic({ action: 'link', topic, mirror: link.id, link, ...promoted });
    });
  }
}
