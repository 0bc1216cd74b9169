/**
 * Lets a sink's writer of the retry topic hold back the writers of another topic, on all nodes. Those look for a hold
 * after they have read their messages, so none delivers a message that was appended after `take` had resolved.
 * A singleton that writes the topic confirms the hold once its writes under way have ended.
 */
import { randomUUID } from 'node:crypto';
import { setTimeout } from 'node:timers/promises';
import { type MetadataResponse, metadataCacheAddress } from '../../../actors/metadata-cache/contract.ts';
import type { DocumentNamespace } from '../../model/metadata/state-kinds.ts';
import type { Broker } from '../broker.ts';
import { DurableState } from './state.ts';

const KEY = 'holds';
/** The longest call of a writer. This only ends a hold whose retry partition is never opened again. */
const HOLD_MS_MAX = 300_000;
/** A writer that is held back looks again after this time. */
export const HELD_MS = 20;
const SPREAD_MS_MAX = 5_000;
const CONFIRM_MS_MAX = 15_000;

interface Hold {
  readonly owner: string;
  /** Of the retry topic. */
  readonly partition: number;
  readonly topic: string;
  readonly until: number;
  readonly isConfirmed?: true;
}

const isSame = (one: Hold, other: Hold): boolean => one.owner === other.owner && one.until === other.until;

export class Holds {
  readonly #broker: Broker;
  readonly #namespace: DocumentNamespace;
  readonly #state: DurableState;
  readonly #partition: number;
  readonly #owner = randomUUID();
  /** The singleton's writes that may not have seen a hold, with their topics. */
  readonly #writes = new Map<Promise<unknown>, string>();
  #isHolding = false;
  #isConfirming = false;

  constructor(broker: Broker, group: string, partition: number) {
    this.#broker = broker;
    this.#namespace = `plugin-start/${group}`;
    this.#state = new DurableState(broker, this.#namespace);
    this.#partition = partition;
  }

  async isHeld(topic: string, now: number): Promise<boolean> {
    return (await this.#state.get<Hold[]>(KEY))?.some((hold) => hold.topic === topic && now < hold.until) ?? false;
  }

  /** For the singleton. Returns false, without writing, if the topic is held. */
  async tryWrite(topic: string, now: number, write: () => Promise<unknown>): Promise<boolean> {
    const attempt = this.isHeld(topic, now).then((isHeld) => !isHeld && write().then(() => true));
    this.#writes.set(attempt, topic);
    return attempt.finally(() => this.#writes.delete(attempt));
  }

  /** Call regularly on the singleton's node. */
  async confirm(): Promise<void> {
    if (this.#isConfirming) return;
    this.#isConfirming = true;
    try {
      const hold = (await this.#state.get<Hold[]>(KEY))?.find(({ isConfirmed }) => !isConfirmed);
      if (hold === undefined) return;
      await Promise.allSettled([...this.#writes].flatMap(([write, topic]) => (topic === hold.topic ? write : [])));
      await this.#state.update<Hold[] | undefined>(KEY, (all) =>
        all?.map((one) => (isSame(one, hold) ? { ...one, isConfirmed: true } : one)),
      );
    } finally {
      this.#isConfirming = false;
    }
  }

  /** Resolves once the leaders of the topic know the hold, and the singleton has confirmed it. */
  async take(topic: string, now: number, hasSingleton: boolean): Promise<void> {
    const broker = this.#broker;
    const hold = { owner: this.#owner, partition: this.#partition, topic, until: now + HOLD_MS_MAX };
    this.#isHolding = true;
    await this.#state.update<Hold[]>(KEY, (all = []) => [...all.filter(({ until }) => now < until), hold]);
    const { partitions = [] } = (await broker.findTopic(topic)) ?? {};
    for (const node of new Set([broker.node, ...(await Promise.all(partitions.map((id) => broker.leaderOf(id))))]))
      for (let knownVersion = -1; ; ) {
        const request = {
          type: 'readDocuments',
          namespace: this.#namespace,
          knownVersion,
          waitMs: SPREAD_MS_MAX,
        } as const;
        const { version, documents }: Extract<MetadataResponse, { type: 'documents' }> = await broker.ask(
          metadataCacheAddress(node, 0),
          request,
        );
        const known: Hold[] = JSON.parse(documents.find(({ key }) => key === KEY)?.json ?? '[]');
        if (known.some((one) => isSame(one, hold))) break;
        if (version === knownVersion) throw new Error(`node ${node} has not learned that ${topic} is held back`);
        knownVersion = version;
      }
    if (hasSingleton) await this.#awaitConfirmation(hold);
  }

  async #awaitConfirmation(hold: Hold): Promise<void> {
    for (const deadline = performance.now() + CONFIRM_MS_MAX; performance.now() < deadline; await setTimeout(HELD_MS))
      if ((await this.#state.get<Hold[]>(KEY))?.some((one) => one.isConfirmed && isSame(one, hold))) return;
    throw new Error(`the source is still writing to ${hold.topic}`);
  }

  async release(): Promise<void> {
    if (this.#isHolding) await this.#remove(({ owner }) => owner === this.#owner);
    this.#isHolding = false;
  }

  /** Ends the holds that an earlier writer of the retry partition has left. */
  async takeOver(): Promise<void> {
    const isLeft = ({ partition }: Hold): boolean => partition === this.#partition;
    if ((await this.#state.get<Hold[]>(KEY))?.some(isLeft)) await this.#remove(isLeft);
  }

  async #remove(isRemoved: (hold: Hold) => boolean): Promise<void> {
    await this.#state.update<Hold[] | undefined>(KEY, (all = []) =>
      all.every(isRemoved) ? undefined : all.filter((hold) => !isRemoved(hold)),
    );
  }
}
