/**
 * Gives up the entries of what can be undone when their time has passed, or when the node needs the room, and carries
 * out the undos that have to copy records. Kind `undo-keeper`, started once there is an entry or a shortage.
 * Lives on: shard 0 of every node. View: the entries, and the node's shortages.
 */

import type { Actor, Address, Context, Drain } from '../../runtime/actor.ts';
import { FreeSpace } from '../../src/core/log/free-space.ts';
import type { EmitMetric } from '../../src/model/activity/metrics.ts';
import { isAlive } from '../../src/model/metadata/replicas.ts';
import { givenUpEntries, lifetimeOf, type UndoBase, undoEntries } from '../../src/model/operations/undo.ts';
import { runTask, type Task } from '../messaging/task.ts';
import type { RequestContext, WithServices } from '../requests/request-context.ts';
import { Requests, type RequestsMessage } from '../requests/requests.ts';
import { changeEntries, keepMsOf } from '../requests/undo/kind.ts';
import type { Resource, Room, RoomQuery, Shortage, Wake } from './contract.ts';
import { mergeTopics } from './merge.ts';
import { relieveDisk, relieveMemory } from './relief.ts';

type Inbox = Shortage | RoomQuery | Wake | RequestsMessage | Drain | { readonly type: 'tick' };

const TICK_MS = 500;
/** The room that entries free takes a moment to show, so a shortage gives up more only after this time. */
const RELEASE_MS = 1_500;
/** Longer than the pauses between the reports of a shortage. */
const SHORTAGE_MS = 3_000;
/** Measuring many topics is costly, so a full disk that no entry can relieve is looked at only this often. */
const EXHAUSTED_MS = 10_000;

class UndoKeeper implements Actor<Inbox> {
  readonly #context: Context<Inbox>;
  readonly #requests: Requests;
  readonly #request: RequestContext;
  /** Times are on the monotonic clock. */
  readonly #shortages = new Map<Resource, { reportedAt: number; dueAt: number; isExhausted: boolean }>();
  /** The entries whose undo runs here. */
  readonly #merging = new Set<string>();
  #isExpiring = false;

  constructor(context: Context<Inbox>, init: WithServices) {
    this.#context = context;
    const source = { host: '', openedAt: context.now(), client: () => 'callboard-undo' };
    this.#requests = new Requests(context, init.requests, { ...source, unsentBytes: () => 0, mute: () => {} });
    this.#request = this.#requests.context;
    this.#tick();
  }

  receive(message: Inbox, from: Address): void {
    if (message.type === 'tick') this.#tick();
    else if (message.type === 'wake') this.#startMerges();
    else if (message.type === 'drain') this.#context.stop();
    else if (message.type === 'short') runTask(this.#relieve(message));
    else if (message.type === 'undoRoomQuery') this.#context.reply(from, this.#room(message));
    else this.#requests.receive(message);
  }

  stopped(): void {
    this.#requests.end();
  }

  metrics(emit: EmitMetric): void {
    if (!this.#isOnController) return;
    for (const { action, subject } of givenUpEntries(this.#request.metadata.documents))
      emit('undo_given_up', [action, subject], 1);
  }

  get #isOnController(): boolean {
    const { clustered, cluster } = this.#request.metadata;
    return !clustered || cluster.info.controller === this.#context.node;
  }

  #room({ request }: RoomQuery): Room {
    const diskBytes = FreeSpace.of(this.#request.metadata).roomBytes;
    if (diskBytes >= 0 && this.#shortages.get('disk space')?.isExhausted) this.#shortages.delete('disk space');
    const since = this.#context.monotonic() - SHORTAGE_MS;
    const exhausted = [...this.#shortages].flatMap(([of, one]) =>
      one.isExhausted && one.reportedAt > since ? of : [],
    );
    return { type: 'undoRoom', request, diskBytes, exhausted };
  }

  *#relieve(shortage: Shortage): Task {
    const context = this.#context;
    const { of } = shortage;
    const known = this.#shortages.get(of);
    const isNew = known === undefined || (known.isExhausted && context.monotonic() > known.reportedAt + SHORTAGE_MS);
    const state = isNew ? { reportedAt: 0, dueAt: 0, isExhausted: false } : known;
    this.#shortages.set(of, state);
    state.reportedAt = context.monotonic();
    if (state.reportedAt < state.dueAt) return;

    state.dueAt = Number.POSITIVE_INFINITY;
    const held = [...undoEntries(this.#request.metadata.documents).values()];
    const { entries, isExhausted } =
      shortage.of === 'memory'
        ? relieveMemory(this.#request, held)
        : yield* relieveDisk(this.#request, held, shortage.missingBytes);
    state.isExhausted = isExhausted;
    const step = { action: 'forget', ids: entries.map(({ id }) => id), reason: `a node was short of ${of}` } as const;
    if (entries.length > 0 && (yield* changeEntries(this.#request, step)).ok) {
      const actions = entries.slice(0, 20).map(({ id, action, subject }) => `${id}: ${action} ${subject}`);
      context.log.warn({ entries: entries.length, actions }, `gave up what was kept for undo, for lack of ${of}`);
    }
    state.dueAt = context.monotonic() + (of === 'disk space' && entries.length === 0 ? EXHAUSTED_MS : RELEASE_MS);
  }

  #tick(): void {
    this.#context.after(TICK_MS, { type: 'tick' });
    const { loaded, outage } = this.#request.metadata;
    if (!loaded || outage !== null) return;
    this.#startMerges();
    if (!this.#isExpiring) runTask(this.#expire());
  }

  *#expire(): Task {
    const { documents } = this.#request.metadata;
    const keepMs = keepMsOf(this.#request);
    const hasExpired = (entry: UndoBase): boolean => {
      const lifetimeMs = lifetimeOf(entry, keepMs);
      return (
        !entry.isApplying && (lifetimeMs === 0 || entry.at + lifetimeMs <= this.#context.time.expiryTime(lifetimeMs))
      );
    };
    const ids = [...undoEntries(documents).values(), ...givenUpEntries(documents)]
      .filter(hasExpired)
      .map(({ id }) => id);
    if (ids.length === 0) return;
    this.#isExpiring = true;
    yield* changeEntries(this.#request, { action: 'forget', ids });
    this.#isExpiring = false;
  }

  /** An undo runs on the node that was asked for it. The controller takes it over if that node is down. */
  #startMerges(): void {
    const { documents, cluster } = this.#request.metadata;
    for (const entry of undoEntries(documents).values()) {
      if (entry.kind !== 'topic' || entry.merge === undefined || this.#merging.has(entry.id)) continue;
      const { node, failure } = entry.merge;
      const isOwn = node === this.#context.node || (this.#isOnController && !isAlive(cluster, node));
      if (!isOwn || failure !== undefined) continue;
      this.#merging.add(entry.id);
      runTask(mergeTopics(this.#request, entry), () => this.#merging.delete(entry.id));
    }
  }
}

export const makeUndoKeeper = (context: Context<Inbox>, _key: string, init: WithServices): Actor<Inbox> =>
  new UndoKeeper(context, init);
