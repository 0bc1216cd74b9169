/**
 * The steps of a coordinator whose epoch the controller is about to end:
 *
 * 1. `finishing`: it completes the requests that it has begun, and ignores further ones of clients.
 * 2. `flushing`: it neither routes nor delivers, and sends the output that waits for a commit.
 * 3. `saving`: it commits its notes, and stops with the reason `moved`.
 *
 * That reason tells its watchers that their unanswered requests have had no effect.
 *
 * Actors start on demand, so a request can start the coordinator again after it has stopped. The restarted coordinator
 * does not load its log. It waits until the epoch changes, and then refuses the requests that have waited. If its node
 * stops first, it too gives the reason `moved`.
 */
import type { Address, Timer } from '../../../runtime/actor.ts';
import { type Fault, fault } from '../../../src/model/faults.ts';
import type { PartitionId } from '../../../src/model/ids.ts';
import type { ShardMetadata } from '../../../src/model/metadata/shared-metadata.ts';
import { HAND_OVER_STEP_MS, type HandOverRequest, type QueueCoordinatorRequest } from '../contract.ts';
import type { Commits, Queues } from '../roles.ts';
import type { Notes } from './notes.ts';

interface Vacancy {
  readonly epoch: number;
  /** When the move counts as called off, in monotonic ms. The coordinator then becomes its own successor. */
  readonly until: number;
}

/** By shard, because they outlive the coordinator that has left. */
const VACANCIES = new WeakMap<ShardMetadata, Map<PartitionId, Vacancy>>();

export const isCoordinator = ({ name }: Address): boolean => name.startsWith('queue-coordinator/');

/** A controller that is silent for this long has failed. */
const silenceMsOf = ({ init }: Queues): number => Math.max(HAND_OVER_STEP_MS, init.cluster?.failureTimeoutMs ?? 0);

/** Keeps the next incarnation from loading the log in the epoch that is about to end. */
export function vacate(engine: Queues, epoch: number): void {
  const { metadata, context } = engine.client;
  const vacancy = { epoch, until: context.monotonic() + silenceMsOf(engine) + HAND_OVER_STEP_MS };
  VACANCIES.set(metadata, (VACANCIES.get(metadata) ?? new Map()).set(engine.log, vacancy));
}

export function isVacant({ client: { metadata, context }, log }: Queues): boolean {
  const vacancy = VACANCIES.get(metadata)?.get(log);
  if (vacancy === undefined || context.monotonic() >= vacancy.until) return false;
  return (metadata.cluster.placementOf(log)?.epoch ?? 0) <= vacancy.epoch;
}

export class Departure {
  step: 'none' | 'finishing' | 'flushing' | 'saving' = 'none';
  /** Responds to each request of a client that has been begun, and ends each wait for an extension. */
  readonly open = new Set<(failure: Fault) => void>();
  readonly #engine: Commits;
  readonly #notes: Notes;
  readonly #whenFinished: (() => void)[] = [];
  #silence: Timer | null = null;

  constructor(engine: Commits, notes: Notes) {
    this.#notes = notes;
    this.#engine = engine;
  }

  /** `leave` has no response, because the controller sees the coordinator stop. */
  handle({ step }: HandOverRequest, respond: () => void): void {
    if (this.step === 'none') this.#begin();
    this.#awaitController();
    if (step === 'finish') this.#whenFinished.push(respond);
    else this.#leave();
  }

  /** The controller is still waiting, for this coordinator or another. */
  prolong(epoch: number): void {
    if (this.step !== 'none' || isVacant(this.#engine)) vacate(this.#engine, epoch);
    if (this.step === 'finishing') this.#awaitController();
  }

  ignores({ ask }: QueueCoordinatorRequest, from: Address): boolean {
    if (this.step !== 'finishing') return this.step !== 'none';
    if (isCoordinator(from)) return false;
    return ask.call !== 'queueCommand' || !this.#engine.extensions.get(ask.extension)?.servesToTheEnd?.(ask.command);
  }

  /** Call at the end of a turn. */
  advance(): void {
    if (this.step === 'finishing' && this.open.size === 0)
      for (const respond of this.#whenFinished.splice(0)) respond();
    if (this.step !== 'flushing' || this.#engine.awaitingCommit > 0) return;
    this.step = 'saving';
    for (const respond of this.open) respond(fault('UNAVAILABLE', 'the queue coordinator moved during the request'));
    this.#notes.write();
  }

  #begin(): void {
    this.step = 'finishing';
    for (const extension of this.#engine.extensions.values()) {
      if (extension.finish === undefined) continue;
      const done = (): void => void this.open.delete(done);
      this.open.add(done);
      extension.finish(done);
    }
  }

  /** The controller may fail between its two requests. */
  #awaitController(): void {
    this.#silence?.cancel();
    this.#silence = this.#engine.client.after(silenceMsOf(this.#engine), () => this.#leave());
  }

  #leave(): void {
    if (this.step === 'finishing') this.step = 'flushing';
  }
}
