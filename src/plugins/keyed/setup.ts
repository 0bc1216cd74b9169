/** Creates the topics of keyed actors, and refuses code that does not fit the state that they already hold. */
import type { OwnerChange } from '../../../actors/plugins/contract.ts';
import { CallboardError } from '../../client/errors.ts';
import { logTopicOf } from '../../model/components/actor-owners.ts';
import { STORE_SOURCE } from '../../model/components/plugins.ts';
import { BATCH_BYTES_MAX, MIB } from '../../model/limits.ts';
import { isReadOnly } from '../../model/mirror/link.ts';
import type { Topic, TopicSettings } from '../../model/topics/topic.ts';
import { storeOwner } from '../owner.ts';
import { DurableState } from '../worker/state.ts';
import { STATE_SETTINGS } from '../worker/transactional-offset-store.ts';
import type { KeyedTools } from './tools.ts';

const PARTITIONS_DEFAULT = 6;
const HOUR_MS = 3_600_000;
const KEEPS_UNREAD = { cleanup: 'delete', keepUnconsumed: true, unconsumedOverflow: 'refuse' } as const;
const SHORT_LIVED = { cleanup: 'delete', retentionMs: HOUR_MS, segmentMs: HOUR_MS } as const;
const REPARTITION_SETTINGS: Partial<TopicSettings> = {
  ...STATE_SETTINGS,
  ...KEEPS_UNREAD,
  ...SHORT_LIVED,
  retentionBytes: 64 * MIB,
  // Actors send to each other through this topic, so they could not empty it if it were full.
  unconsumedBytesMax: -1,
  batchBytesMax: BATCH_BYTES_MAX,
};
const LOG_SETTINGS: Partial<TopicSettings> = { cleanup: 'delete', retentionBytes: MIB, segmentBytes: MIB };
/** A record has up to 256 KiB of state and as much of waiting messages, which JSON can make six times as long. */
const STATE_BATCH_BYTES = 4 * MIB;

const refusal = (message: string): CallboardError => new CallboardError('INVALID_PLUGIN', message);

export class Setup {
  readonly #tools: KeyedTools;
  readonly #marks: DurableState;

  constructor(tools: KeyedTools) {
    this.#tools = tools;
    this.#marks = new DurableState(tools.broker, `plugin-start/${tools.plan.group}`);
  }

  /**
   * Returns the number of partitions that the actors have, or start with.
   * @throws CallboardError INVALID_PLUGIN if the code would lose or misread the stored state.
   */
  async check(): Promise<number> {
    const { broker, topics, behavior, plan } = this.#tools;
    // The state topic is created last, so it is looked up first.
    const state = await broker.findTopic(topics.state);
    const repartition = await broker.findTopic(topics.repartition);
    const partitions = (repartition ?? state)?.partitions.length ?? behavior.partitions ?? PARTITIONS_DEFAULT;
    const reset = `to start again without state, disable the plugin, and delete all topics ${plan.group}.* and the group ${plan.group}; the actors then read from.topics again, and repeat their effects`;
    const holdsActors = state?.configText?.[STORE_SOURCE] === topics.repartition;
    if (state !== null && repartition === null && !holdsActors && !isReadOnly(state.mirror))
      throw refusal(`${topics.state} exists without ${topics.repartition}, so it may not hold keyed actors; ${reset}`);
    if (state !== null && !isReadOnly(state.mirror) && !(await this.#fits(state, partitions)))
      throw refusal(
        `${topics.repartition} has ${partitions} partitions, but ${topics.state} has ${state.partitions.length}; ${reset}`,
      );
    // A lower number is that of the code before a rise, which must keep running.
    const { partitions: wanted = partitions } = behavior;
    if (wanted > partitions && wanted % partitions !== 0)
      throw refusal(
        `partitions is ${wanted}, but the actors have ${partitions}, which can only be raised to a multiple, such as ${partitions * Math.ceil(wanted / partitions)}`,
      );
    return partitions;
  }

  /** The state topic grows first, and may have grown since it was looked up. */
  async #fits({ name, partitions: { length } }: Topic, partitions: number): Promise<boolean> {
    if (length === partitions) return true;
    const state = await this.#tools.broker.topic(name, false);
    return state.partitions.length >= partitions && state.grownAt !== undefined;
  }

  /** Returns the state topic, or null on a standby, where the mirror creates the topics. */
  async createTopics(): Promise<Topic | null> {
    const { broker, topics } = this.#tools;
    const partitions = await this.check();
    await this.#claim();
    const existing = await Promise.all(Object.values(topics).map((name) => broker.findTopic(name)));
    if (existing.some((topic) => isReadOnly(topic?.mirror))) return null;
    // Each of the two is marked as a store of the other, so no client can add partitions, even after the actors' removal.
    await broker.ensureTopic(topics.repartition, partitions, REPARTITION_SETTINGS, { [STORE_SOURCE]: topics.state });
    const settings = { ...STATE_SETTINGS, batchBytesMax: STATE_BATCH_BYTES };
    const state = await broker.ensureTopic(topics.state, partitions, settings, { [STORE_SOURCE]: topics.repartition });
    await broker.ensureTopic(topics.reply, 1, SHORT_LIVED);
    await broker.ensureTopic(topics.control, 1, { ...SHORT_LIVED, timestamps: 'append', batchBytesMax: MIB });
    // Each partition of the inbox costs transactions of its own, and an operator can add more at any time.
    const inbox =
      existing.find((topic) => topic?.name === topics.inbox) ??
      (await broker.ensureTopic(topics.inbox, 1, KEEPS_UNREAD));
    // A client's first message may have created the inbox with the defaults.
    if (!inbox.settings.keepUnconsumed && !inbox.own?.includes('keepUnconsumed'))
      await broker.alterTopic(inbox, { keepUnconsumed: true });
    return state;
  }

  /** Gives the actors to the app that the administrator has chosen. It comes first, so that they never run with more rights. */
  async #claim(): Promise<void> {
    const { broker, name: plugin, worker } = this.#tools;
    const { app, adopt } = worker;
    if (app === undefined) return;
    await storeOwner(broker, plugin, await broker.gateway<OwnerChange>({ type: 'chooseOwner', plugin, app, adopt }));
    await broker.ensureTopic(logTopicOf(plugin), 1, LOG_SETTINGS);
  }

  /** Call before a partition is opened. @throws if the actors must not run. */
  async prepare(): Promise<void> {
    const { plan } = this.#tools;
    const state = await this.createTopics();
    if (state === null)
      throw refusal(`the topics ${plan.group}.* are read-only; promote them with the actors' other topics`);
    await this.#checkPromotion(state);
  }

  /** A mirror copies each partition and the offsets separately, so only a planned promotion keeps transactions whole. */
  async #checkPromotion({ mirror, origin }: Topic): Promise<void> {
    if (mirror === undefined || origin?.wasPlanned || (await this.#marks.get('promotion')) === mirror.id) return;
    if (this.#tools.behavior.acceptForcedPromotion !== mirror.name)
      throw refusal(
        `the promotion of the mirror ${mirror.name} was forced, so the actors' last messages and alarms may be lost or repeated; restore a backup, or go on with acceptForcedPromotion: '${mirror.name}'`,
      );
    await this.#marks.set('promotion', mirror.id);
  }
}
