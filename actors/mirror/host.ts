/** What the tasks of a mirror run on: time, concurrency, and requests to this cluster. A failed request throws. */

import type { Address, Context, Down, Message } from '../../runtime/actor.ts';
import type { Answer, Refused, Unnumbered } from '../../runtime/ask.ts';
import type { Crc32c } from '../../src/base/crc.ts';
import { denyIndirect, MIRROR_RIGHTS } from '../../src/core/access/indirect.ts';
import type { MirrorStep } from '../../src/core/catalog/mirrors.ts';
import type { RestoreStep } from '../../src/core/catalog/restore.ts';
import type { ScramMechanism } from '../../src/model/access/access.ts';
import type { HeapBudget } from '../../src/model/budgets/heap-account.ts';
import { fault } from '../../src/model/faults.ts';
import type { PartitionId, TopicId } from '../../src/model/ids.ts';
import { BATCH_BYTES_MAX, KIB } from '../../src/model/limits.ts';
import type { DocumentWrite } from '../../src/model/metadata/documents.ts';
import type { ShardMetadata } from '../../src/model/metadata/shared-metadata.ts';
import type { DocumentNamespace } from '../../src/model/metadata/state-kinds.ts';
import type { Mirror, MirrorSecrets } from '../../src/model/mirror/documents.ts';
import { MIRROR_DOCUMENTS, type StoredLink } from '../../src/model/mirror/link.ts';
import type { Topic } from '../../src/model/topics/topic.ts';
import { type CatalogResponse, catalogAddress } from '../catalog/contract.ts';
import { BrokerClient } from '../delivery/broker-client.ts';
import type { CatalogCall } from '../messaging/ask-catalog.ts';
import { type Continuation, resume } from '../messaging/continuation.ts';
import { catching, runTask, type Task, TaskFailure, wait } from '../messaging/task.ts';
import { metadataCacheAddress } from '../metadata-cache/contract.ts';
import type { PartitionRequest, PartitionResponse } from '../partition/contract.ts';
import type { CoordinatorRecord, Engine, QueueCoordinatorInit } from '../queue-coordinator/engine.ts';
import type { RequestServices } from '../requests/request-context.ts';
import { Turns } from './turns.ts';

export interface MirrorInit extends QueueCoordinatorInit {
  readonly schedulerBudget: HeapBudget;
  readonly freeBytesMin: number;
  readonly freeRatioMin: number;
  readonly remote?: { readonly backlogBytesMax: number } | undefined;
}

export interface MirrorTools {
  /** The state machine of a queue coordinator with all its extensions, for a replay. */
  detachedEngine(client: BrokerClient, init: MirrorInit, log: PartitionId): Engine;
  decodeQueueRecord(value: unknown): CoordinatorRecord | null;
  readonly keyring: {
    seal(secret: string, document: string): Mirror['secrets'];
    /** @throws if the node lacks the key. */
    open(stored: Mirror['secrets'], document: string): string;
    isCurrent(stored: Mirror['secrets']): boolean;
  };
  /** The client's proof and the server's expected signature (RFC 5802). They and the salt are in base64. */
  scram(
    mechanism: ScramMechanism,
    password: string,
    salt: string,
    iterations: number,
    transcript: string,
  ): { readonly proof: string; readonly signature: string };
  /** An HTTP GET. `login` is `user:password`. Status 0 means that there was no response, and `text` says why. */
  get(url: string, login: string | null, done: (response: { status: number; text: string }) => void): void;
}

/** An expected failure of a task. */
export class MirrorError extends TaskFailure {}

export const refusal = (message: string, hint: string): MirrorError =>
  new MirrorError({ ...fault('INVALID_REQUEST', message), hint });

export const sourceError = (message: string): MirrorError =>
  refusal(message, "Check the source, and the mirror's addresses, TLS options, login and rights there.");

export const attempt = <T>(task: Task<T>): Task<T | MirrorError> => catching(MirrorError, task);

const CONCURRENCY = 16;
const RESUBSCRIBE_MS = 200;
/** Keeps one change far below the size limit of a metadata record. */
const WRITE_CHARS_MAX = 128 * KIB;

export class MirrorHost {
  readonly client: BrokerClient;
  readonly context: Context<Continuation>;
  readonly metadata: ShardMetadata;
  readonly init: MirrorInit;
  readonly tools: MirrorTools;
  readonly crc32c: Crc32c;
  /** Each frees the memory that a task has charged. A task does not get to that if its actor ends. */
  readonly releases = new Set<() => void>();
  /** New mirrors are stored one at a time, so that concurrent commands cannot exceed their limit. */
  readonly creations = new Turns();
  readonly #services: RequestServices;
  readonly #changed: () => void;
  #isChanged = false;

  /** @param changed called at the end of a turn in which the metadata or a topic has changed. */
  constructor(context: Context, init: MirrorInit, tools: MirrorTools, changed: () => void) {
    this.client = new BrokerClient(context, init);
    this.context = context;
    this.metadata = this.client.metadata;
    this.init = init;
    this.tools = tools;
    this.#services = init.requests;
    this.crc32c = init.requests.crc32c;
    this.#changed = changed;
    this.client.topics.start(() => {
      this.#isChanged = true;
    });
    this.#subscribe();
  }

  get isLoaded(): boolean {
    return this.metadata.loaded && this.client.topics.loaded;
  }

  get cluster(): string {
    return this.#services.facts.cluster;
  }

  get batchBytesMax(): number {
    return this.#services.facts.batchBytesMax ?? BATCH_BYTES_MAX;
  }

  #subscribe(): void {
    const cache = metadataCacheAddress(this.context.node, this.context.shard);
    this.context.watch(cache);
    if (this.context.send(cache, { type: 'watchMetadata' }) === 'full')
      this.client.after(RESUBSCRIBE_MS, () => this.#subscribe());
  }

  receive(message: Message): void {
    if (message.type === 'drain') this.context.stop();
    else if (message.type === 'metadataChanged') this.#isChanged = true;
    else this.client.receive(message);
    if (message.type === 'down' && (message as Down).address.name.startsWith('metadata-cache/'))
      this.client.after(RESUBSCRIBE_MS, () => this.#subscribe());
  }

  afterTurn(): void {
    if (this.#isChanged && this.isLoaded) {
      this.#isChanged = false;
      this.#changed();
    }
    this.client.afterTurn();
  }

  /**
   * The local topics that the mirror writes or once wrote. A replacement that follows the source has the name that it
   * will take over, so that it is copied like any other topic. Other replacements are left out.
   */
  topicsOf({ id, rehearsal }: Mirror): Topic[] {
    return [...this.client.topics.all()].flatMap((topic) => {
      const link = topic.mirror;
      if (link?.id !== id) return [];
      if (link.replaces === undefined) return topic;
      return link.state === 'copying' && rehearsal === undefined ? { ...topic, name: link.replaces.name } : [];
    });
  }

  /** Returns the reason if the mirror's user may not run it now. A ban ends without any message, so callers keep asking. */
  denial({ name, runAs }: Mirror): MirrorError | null {
    const { security } = this.#services;
    const denied = denyIndirect(security, runAs, MIRROR_RIGHTS);
    if (!denied) return null;
    return refusal(
      `the mirror has stopped, because ${denied.message}`,
      `Restore the user's right, or take the mirror over with "callboard mirror alter ${name}".`,
    );
  }

  secretsOf({ secrets, id }: Mirror): MirrorSecrets {
    try {
      return JSON.parse(this.tools.keyring.open(secrets, id));
    } catch (error) {
      throw new MirrorError(fault('UNAVAILABLE', (error as Error).message));
    }
  }

  // ---- time and concurrency

  *sleep(ms: number): Task {
    yield* wait((done) => this.client.after(Math.max(1, Math.ceil(ms)), () => done()));
  }

  /** Runs a task in the background. The returned task waits up to `ms` for its outcome, and gives undefined after that. */
  spawn<T>(task: Task<T>): (ms: number) => Task<{ readonly outcome: T | MirrorError } | undefined> {
    let finished: { readonly outcome: T | MirrorError } | undefined;
    const waiters = new Set<() => void>();
    runTask(attempt(task), (outcome) => {
      finished = { outcome };
      for (const wake of [...waiters]) wake();
    });
    const { client } = this;
    return function* (ms) {
      if (finished === undefined)
        yield* wait((done) => {
          const wake = (): void => {
            timer.cancel();
            if (waiters.delete(wake)) done();
          };
          const timer = client.after(ms, wake);
          waiters.add(wake);
        });
      return finished;
    };
  }

  /** Works on several items at a time. After a failure it starts no more, and throws once the others have ended. */
  *map<T, R>(items: readonly T[], work: (item: T) => Task<R>, concurrency = CONCURRENCY): Task<R[]> {
    const results: R[] = [];
    let failure: MirrorError | undefined;
    let next = 0;
    function* worker(): Task {
      while (next < items.length && failure === undefined) {
        const index = next++;
        const result = yield* attempt(work(items[index] as T));
        if (result instanceof MirrorError) failure ??= result;
        else results[index] = result;
      }
    }
    yield* wait((done) => {
      let running = concurrency;
      for (let started = 0; started < concurrency; started++) runTask(worker(), () => --running === 0 && done());
    });
    if (failure !== undefined) throw failure;
    return results;
  }

  // ---- requests

  *ask<To extends Message, Reply extends Answer>(to: Address<To>, call: Unnumbered<To>): Task<Reply> {
    const response = yield* wait<Reply | Refused>((done) => this.client.ask<To, Reply>(to, call, done));
    if (response.type === 'refused') throw new MirrorError((response as Refused).fault);
    return response as Reply;
  }

  partition<Type extends PartitionResponse['type']>(
    log: PartitionId,
    call: Unnumbered<PartitionRequest>,
  ): Task<PartitionResponse & { type: Type }> {
    return this.ask(this.client.leaderOf(log), call);
  }

  *changeTopic(step: MirrorStep): Task<Topic> {
    return (yield* this.#askCatalog<'changed'>({ type: 'mirror', step })).topic;
  }

  setLink(mirror: string, topic: TopicId, link: StoredLink | null): Task<Topic> {
    return this.changeTopic({ action: 'link', topic, mirror, link });
  }

  *changeRestore(step: RestoreStep): Task {
    yield* this.#askCatalog({ type: 'restore', step, validateOnly: false });
  }

  /** Atomic, unless the writes are too large for one change. */
  *write(all: readonly DocumentWrite[], namespace: DocumentNamespace = MIRROR_DOCUMENTS): Task {
    for (let from = 0, to = 0, chars = 0; to < all.length; ) {
      const { key, json } = all[to++] as DocumentWrite;
      chars += key.length + (json?.length ?? 0) + 100;
      if (chars < WRITE_CHARS_MAX && to < all.length) continue;
      yield* this.writeAtomically(all.slice(from, to), namespace);
      [from, chars] = [to, 0];
    }
  }

  *writeAtomically(writes: readonly DocumentWrite[], namespace: DocumentNamespace): Task {
    yield* this.#askCatalog({ type: 'writeDocuments', namespace, writes });
  }

  #askCatalog<Type extends CatalogResponse['type']>(call: CatalogCall): Task<CatalogResponse & { type: Type }> {
    return this.ask(catalogAddress(this.context.node), call);
  }

  *callPool<T>(name: string, argument: unknown): Task<T> {
    const [error, result] = yield* wait<readonly [string | null, unknown]>((done) =>
      this.context.run(name, argument, (...outcome) => resume(() => done(outcome))),
    );
    if (error !== null) throw new MirrorError(fault('OVERLOADED', error));
    return result as T;
  }
}
