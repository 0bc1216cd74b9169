/**
 * Gives restored topics the offsets, queues and delayed messages of a backup. The command has copied the backup's state
 * logs to a hidden topic, as a mirror copies those of its source, so they are adopted as in a promotion. An interrupted
 * adoption is taken back unless its state is installed, and the command then repeats it.
 *
 * If the node crashes during the adoption, the next `mirrors` actor ends the suspension without waiting for the
 * command. It gives the logs their own state back, unless the merge was complete. A repeated command recognizes the
 * hidden and the kept topics, and continues with them.
 */

import { groupBy } from '../../src/base/collections.ts';
import { groupOfPlugin } from '../../src/model/components/components.ts';
import { groupRefusal } from '../../src/model/components/ownership.ts';
import { pluginOfGroup } from '../../src/model/components/plugins.ts';
import { fault } from '../../src/model/faults.ts';
import type { TopicId } from '../../src/model/ids.ts';
import type { Documents } from '../../src/model/metadata/documents.ts';
import { restoreLink } from '../../src/model/mirror/link.ts';
import { type Adoption, adoptionOf } from '../../src/model/mirror/state.ts';
import {
  hiddenNameOf,
  queueReplacementRefusal,
  type RestoredDocument,
  type RestoredOffsets,
  type RestoredState,
} from '../../src/model/operations/restored-topics.ts';
import { newUndoId } from '../../src/model/operations/undo.ts';
import { definitionOf, QUEUE_DOCUMENTS } from '../../src/model/queues/named-queue.ts';
import type { Topic } from '../../src/model/topics/topic.ts';
import type { Task } from '../messaging/task.ts';
import { freshUuid } from '../uuid.ts';
import { type ConsumersStep, MIRRORS_HOME } from './contract.ts';
import { attempt, MirrorError, type MirrorHost, refusal } from './host.ts';
import { askGroup, commit } from './manager/groups.ts';
import { Entries } from './state/entries.ts';
import { isNamed, Plan } from './state/plan.ts';
import { Refill } from './state/refill.ts';
import { Side } from './state/side.ts';
import { Survey, type Unit } from './state/survey.ts';
import {
  abandonAdoption,
  beginAdoption,
  markInUse,
  storeAdoption,
  suspendLogs,
  writeMerged,
} from './state/suspension.ts';
import { Turns } from './turns.ts';

const RETRY_MS = 500;
const WITHOUT_CONSUMERS = 'To restore only the records, add --no-consumers.';

/** The backup's state, with the ids of the filled topics alone, and with those of the staying topics too. */
interface Source {
  readonly filled: Side;
  readonly all: Side;
}

export class Restores {
  readonly #host: MirrorHost;
  readonly #turns = new Turns();
  #isWatching = false;

  constructor(host: MirrorHost) {
    this.#host = host;
  }

  /** Returns the notes for the operator. */
  *run(backup: string, step: ConsumersStep): Task<string[]> {
    if (step.action === 'adopt') return yield* this.#turns.run(this.#adopt(backup, step.state));
    yield* this.#host.map(step.groups, (group) => this.#storeOffsets(backup, group));
    return [];
  }

  get #unfinished(): Adoption | undefined {
    const { metadata } = this.#host;
    const adoption = adoptionOf(metadata.documents);
    return adoption?.restored !== undefined && metadata.leads(MIRRORS_HOME) ? adoption : undefined;
  }

  /** The suspended logs also have other queues, so they must not wait for the command to be repeated. */
  endInterrupted(): void {
    if (this.#isWatching || this.#unfinished === undefined) return;
    this.#isWatching = true;
    this.#host.spawn(this.#watch());
  }

  *#watch(): Task {
    while (this.#unfinished !== undefined) {
      const failure = yield* attempt(this.#turns.run(this.#end()));
      if (failure instanceof MirrorError) yield* this.#host.sleep(RETRY_MS);
    }
    this.#isWatching = false;
  }

  *#end(): Task {
    const host = this.#host;
    const adoption = this.#unfinished;
    if (adoption === undefined) return;
    if (!adoption.isInstalled) return yield* abandonAdoption(host, adoption);
    for (const topic of adoption.restored ?? []) {
      const undo = newUndoId(freshUuid(host.context.random));
      yield* host.changeRestore({ action: 'keepTopic', id: adoption.mirror, topic, undo });
    }
    yield* storeAdoption(host, adoption, null);
  }

  /** Only a stopped component goes back in topics that are in use. */
  *#checkStopped(group: string): Task {
    const host = this.#host;
    if (group !== groupOfPlugin(pluginOfGroup(group)))
      throw refusal(`group ${group} is not that of a plugin or connector`, 'Move it with "callboard group reset".');
    const running = groupRefusal(host.metadata.documents, group, 'INVALID_REQUEST');
    if (running !== null) throw new MirrorError(running);
    const reply = yield* attempt(askGroup(host, { call: 'inspectGroup', group }));
    if (reply instanceof MirrorError) {
      if (reply.fault.code !== 'UNKNOWN_GROUP') throw reply;
    } else if (reply.report.members.length > 0)
      throw new MirrorError(fault('GROUP_NOT_EMPTY', `group ${group} has members, so a restore cannot move it`));
  }

  *#storeOffsets(backup: string, { group, offsets: all, rewinds }: RestoredOffsets): Task {
    const host = this.#host;
    const link = restoreLink(backup);
    if (rewinds) yield* this.#checkStopped(group);
    if (!rewinds && all.some(({ topic }) => host.metadata.topic(topic)?.mirror?.id !== link.id))
      throw new MirrorError(
        fault('UNAVAILABLE', `the offsets of group ${group} are not of a topic that is being restored`),
      );
    // A Kafka client would wait for the old leader epoch of an offset.
    const offsets = all.flatMap((one) => (one.offset >= 0 ? { ...one, leaderEpoch: -1 } : []));
    const places = all.filter(({ offset }) => offset < 0);
    const faults = offsets.length > 0 ? yield* commit(host, group, offsets, { mirror: link.id }) : [];
    if (faults.length === 0 && places.length > 0) {
      const { parts } = yield* askGroup(host, { call: 'dropOffsets', group, places });
      faults.push(...parts.flatMap((part) => part.fault ?? []));
    }
    const [failure] = faults;
    if (failure) throw new MirrorError({ ...failure, message: `group ${group}: ${failure.message}` });
  }

  *#adopt(backup: string, state: RestoredState): Task<string[]> {
    const host = this.#host;
    const { id: mirror } = restoreLink(backup);
    yield* this.#end();
    const filled = state.topics
      .flatMap((id) => host.metadata.topic(id) ?? [])
      .filter((one) => one.mirror?.id === mirror);
    const staged = host.metadata.topic(hiddenNameOf(backup, 'state'));
    const isRepeated = state.topics.length > 0 && filled.length === 0;
    const notes = isRepeated ? [] : yield* this.#install(mirror, state, filled, staged);
    yield* this.#end();
    if (staged !== undefined) yield* attempt(host.changeTopic({ action: 'remove', topic: staged.id, mirror }));
    return notes;
  }

  *#install(mirror: string, state: RestoredState, filled: Topic[], staged: Topic | undefined): Task<string[]> {
    const host = this.#host;
    for (const { plugin } of state.pluginStates) yield* this.#checkStopped(groupOfPlugin(plugin));
    const staying = state.staying.flatMap(({ local, topic, partitions }) => {
      const live = host.metadata.topic(local);
      return live ? { ...live, origin: { topic, partitions, firstIds: [], followed: [] } } : [];
    });
    if (
      filled.length < state.topics.length ||
      staying.length < state.staying.length ||
      (state.logs.length > 0 && !staged)
    )
      throw refusal('a topic was deleted during the restore; repeat the command', WITHOUT_CONSUMERS);
    const spans = state.logs.map(({ log, begin, end }) => [log, begin, end] as const);
    const source: Source = {
      filled: Side.source(host, spans, staged, filled),
      all: Side.source(host, spans, staged, [...filled, ...staying]),
    };
    const theirs = yield* Survey.of(source.all);
    const units = [...theirs.units.values()].filter(selector(state));
    if (state.isForeign && units.length + (state.mapped?.length ?? 0) > 0 && !theirs.fitsMemory)
      throw refusal("the backup's queues and delayed messages may not fit in this cluster's memory", WITHOUT_CONSUMERS);

    const mapped = filled.filter(({ id }) => state.mapped?.includes(id));
    const refill = mapped.length > 0 ? new Refill(mapped, (one) => Side.source(host, spans, staged, [one])) : undefined;
    const logs = [...new Set(units.flatMap((unit) => [...unit.logs]))];
    let adoption = yield* beginAdoption(host, { mirror, topics: [], restored: state.topics, logs });
    // The queues that are replaced may be in further logs.
    for (;;) {
      adoption = yield* suspendLogs(host, adoption);
      const own =
        units.length > 0 || refill
          ? yield* Side.own(host, new Map(adoption.ends))
          : Side.source(host, [], undefined, []);
      const plan = new Plan(host, theirs, yield* Survey.of(own), [], false);
      plan.restore(units, refill);
      this.#checkReplaced(plan);
      const wider = { ...adoption, logs: [...new Set([...adoption.logs, ...plan.logs])] };
      if (wider.logs.length === adoption.logs.length) return yield* this.#write(adoption, state, plan, source, own);
      yield* storeAdoption(host, adoption, wider);
      adoption = wider;
    }
  }

  /** After a refusal, {@link endInterrupted} ends the suspension. */
  #checkReplaced({ adopted, dropped }: Plan): void {
    const { metadata } = this.#host;
    const namesOf = ({ topics }: Unit): string[] =>
      [...topics].flatMap((id) => metadata.topic(id)?.mirror?.restores?.name ?? metadata.topic(id)?.name ?? []);
    const namesakes = groupBy([...adopted.values()].filter(isNamed), ({ name }) => name);
    for (const own of dropped.values()) {
      const restored = namesakes.get(own.name)?.flatMap(namesOf) ?? [];
      const others = namesOf(own).filter((topic) => !restored.includes(topic));
      const failure = queueReplacementRefusal(metadata.documents, own.name, others);
      if (failure !== null) throw new MirrorError(failure);
    }
  }

  *#write(adoption: Adoption, state: RestoredState, plan: Plan, source: Source, own: Side): Task<string[]> {
    const host = this.#host;
    const { documents } = host.metadata;
    yield* markInUse(host, adoption.logs);
    yield* writeMerged(adoption, plan, new Entries(source.all, new Map()), own, source.filled);
    const definitions = state.definitions.filter(
      ({ key }) => !plan.keepsQueue(key) || !documents.get(QUEUE_DOCUMENTS, key),
    );
    yield* host.write(
      definitions.map((one) => keepingProtection(documents, one)),
      QUEUE_DOCUMENTS,
    );
    for (const { plugin, documents: restored } of state.pluginStates) {
      const namespace = `plugin-state/${plugin}` as const;
      const later = documents.list(namespace).filter(({ key }) => !restored.some((one) => one.key === key));
      yield* host.write([...later.map(({ key }) => ({ key, json: null })), ...restored], namespace);
    }
    yield* storeAdoption(host, adoption, { ...adoption, isInstalled: true });
    const accounts = plan.notCopied.map((account) => `${account}, is missing here, so the broker does not act for it`);
    return [...accounts, ...(plan.refill?.notes ?? [])];
  }
}

/** The protection of a queue ends only by a request that names it. */
function keepingProtection(documents: Documents, { key, json }: RestoredDocument): RestoredDocument {
  if (!definitionOf(documents, key).settings.protected) return { key, json };
  const definition = JSON.parse(json);
  return { key, json: JSON.stringify({ ...definition, settings: { ...definition?.settings, protected: true } }) };
}

function selector(state: RestoredState): (unit: Unit) => boolean {
  const [filled, queues, whole] = [new Set<TopicId>(state.topics), new Set(state.queues), new Set(state.wholeQueues)];
  return ({ kind, name, topics }) => {
    const usesFilled = [...topics].some((topic) => filled.has(topic));
    if (kind === 'schedule' || kind === 'moves') return usesFilled;
    if (kind === 'mqtt' || kind === 'vhost') return false;
    return whole.has(name) ? topics.size > 0 : usesFilled && queues.has(name);
  };
}
