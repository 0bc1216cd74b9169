/** Handles the requests of src/requests/calls/queues.ts. */

import { quoteShort } from '../../src/base/text.ts';
import { denyIndirect, onTopic } from '../../src/core/access/indirect.ts';
import type { Queue } from '../../src/core/delivery/queue.ts';
import { keyOf } from '../../src/core/delivery/queue-state.ts';
import { makeWay, suspectsOf } from '../../src/core/delivery/suspects.ts';
import type { ReviewQuery } from '../../src/model/access/delegations.ts';
import { type Fault, failed, fault, MOVED, ok, type Result, TOPIC_GONE } from '../../src/model/faults.ts';
import type { PartitionId, TopicId } from '../../src/model/ids.ts';
import type { BacklogQuery } from '../../src/model/operations/dependents.ts';
import { queueProtection } from '../../src/model/operations/protection.ts';
import { WORKER_CLOSED } from '../../src/model/queues/attempt-history.ts';
import { resultsTopicOf } from '../../src/model/queues/job.ts';
import { declaredSettings, definitionOf, isPopQueue, QUEUE_DOCUMENTS } from '../../src/model/queues/named-queue.ts';
import {
  type PartitionQueueRef,
  type QueueRef,
  type QueueReport,
  wholeQueueSettingIn,
} from '../../src/model/queues/queue.ts';
import { isIntegerIn } from '../../src/model/queues/queue-settings.ts';
import { TRACE_COMMAND, type TracedMessage } from '../../src/model/queues/trace.ts';
import type { Topic } from '../../src/model/topics/topic.ts';
import type {
  QueueDeclaration,
  QueueReply,
  QueueRequest,
  SingleQueueRequest,
} from '../../src/requests/calls/queues.ts';
import { gather, gatherEach } from '../messaging/gather.ts';
import { partitionAt } from '../requests/topics.ts';
import { queueBacklogs } from './backlogs.ts';
import { oldestTimestamp, peek, removeMessages } from './browsing.ts';
import { boundOwner, type Caller, Consumers } from './consumers.ts';
import {
  BACKLOGS_COMMAND,
  COPIES_COMMAND,
  KEPT_PART_COMMAND,
  type KeptPart,
  POP_USE_COMMAND,
  PROBE_COMMAND,
  PURGE_RETRY_MS,
  RETURN_COMMAND,
  REVIEW_COMMAND,
  type ReturnCommand,
  SUSPECT_COMMAND,
  type SuspectAnswer,
  type SuspectNotice,
} from './contract.ts';
import type { Engine } from './engine.ts';
import { checkResultsTopic } from './job-records.ts';
import { MessageCalls } from './messages/calls.ts';
import { trimOutcomes } from './messages/job-keeper.ts';
import { NamedBindings } from './named-bindings.ts';
import { PopExpiry, type PopGroup } from './pop-expiry.ts';
import { checkBoundTopics, declaringUser, reviewUsers } from './rights.ts';
import type { RoutedPublisher } from './routed-publisher.ts';
import type { Router } from './router.ts';
import { settle } from './settling.ts';
import { StoredCopies } from './stored-copies.ts';
import { traceMessage } from './tracing.ts';
import { returnKept } from './undo/returns.ts';
import { checkQueueRequest } from './validation.ts';

type RequestOf<Name> = Extract<QueueRequest, { call: Name }>;

const PEEK_MESSAGES_MAX = 10_000;

const unknownQueue = ({ name }: QueueRef): Fault => fault('UNKNOWN_QUEUE', `queue ${quoteShort(name)} does not exist`);
const queueFull = ({ ref }: Queue) => ({
  fault: fault('QUEUE_FULL', `queue ${ref.name} has reached its length limit`),
});

export class QueueCalls {
  readonly consumers: Consumers;
  readonly bindings: NamedBindings;
  readonly popExpiry: PopExpiry;
  readonly #engine: Engine;
  readonly #router: Router;
  readonly #copies: StoredCopies;
  readonly #publisher: RoutedPublisher;
  readonly #messages: MessageCalls;
  /** Requests that wait, in order, for the start offset of their new queue. */
  readonly #creating = new Map<string, (() => void)[]>();
  /** The version of the definitions that a queue's settings come from. This node's own may be older. */
  readonly #versions = new WeakMap<Queue, number>();
  /** A message must not be confirmed on the strength of these. */
  #uncommittedBinds = 0;

  constructor(engine: Engine, router: Router, publisher: RoutedPublisher) {
    this.#engine = engine;
    this.#router = router;
    this.#copies = new StoredCopies(engine);
    this.#publisher = publisher;
    this.#messages = new MessageCalls(engine, router);
    engine.jobs = this.#messages;
    this.consumers = new Consumers(engine);
    this.bindings = new NamedBindings(engine, router);
    this.popExpiry = new PopExpiry(engine);
  }

  handle(request: QueueRequest, caller: Caller): void {
    if (request.call === 'queueCommand') this.#command(request, caller);
    else if (request.call === 'listQueues') this.#list(request, caller);
    else {
      const invalid = checkQueueRequest(request);
      if (invalid === null) this.#locate(request, caller);
      else caller.respond(invalid);
    }
  }

  /** Sends the waiting polls to the coordinator's successor. */
  redirectPolls(): void {
    this.consumers.redirectAcquires();
    this.#messages.dismissWatchers(MOVED);
  }

  #command({ extension: name, command }: RequestOf<'queueCommand'>, { from, respond, commit }: Caller): void {
    const extension = this.#engine.extensions.get(name);
    if (name === PROBE_COMMAND) respond({ call: 'queueCommand', result: null });
    else if (name === COPIES_COMMAND) respond({ call: 'queueCommand', result: this.#copies.measure() });
    else if (name === SUSPECT_COMMAND)
      respond({ call: 'queueCommand', result: this.#makeWay(command as SuspectNotice) });
    else if (name === POP_USE_COMMAND)
      commit({ call: 'queueCommand', result: this.popExpiry.areInUse(command as PopGroup[]) });
    else if (name === REVIEW_COMMAND)
      commit({ call: 'queueCommand', result: reviewUsers(this.#engine, command as ReviewQuery) });
    else if (name === BACKLOGS_COMMAND)
      this.#engine.hidden.whenFollowed((command as BacklogQuery).spans, () =>
        queueBacklogs(this.#engine, this.#router, command as BacklogQuery, (result) =>
          'code' in result ? respond(result) : commit({ call: 'queueCommand', result }),
        ),
      );
    else if (name === KEPT_PART_COMMAND) commit({ call: 'queueCommand', result: this.#keptParts(command) });
    else if (name === RETURN_COMMAND) {
      const result = returnKept(this.#engine, this.#router, command as ReturnCommand);
      this.popExpiry.start();
      commit('code' in result ? result : { call: 'queueCommand', result });
    } else if (name === TRACE_COMMAND)
      traceMessage(this.#engine, command as TracedMessage, (result) => commit({ call: 'queueCommand', result }));
    else if (extension === undefined)
      respond(fault('UNKNOWN_CALL', `the queue coordinator has no extension ${quoteShort(name)}`));
    else
      extension.command(command, from, (result) =>
        respond(result.ok ? { call: 'queueCommand', result: result.value } : result.fault),
      );
  }

  #makeWay({ part, position, quietMs, ...consumer }: SuspectNotice): SuspectAnswer {
    const engine = this.#engine;
    const { state, client } = engine;
    const own = state.find(part);
    let isBusy = false;
    for (const queue of state.named(part.name)) {
      const after = (ms: number, run: (now: number) => void): unknown =>
        client.after(ms, () => (state.find(queue.ref) === queue ? run(engine.now) : queue.pausedOwners?.clear()));
      if (queue !== own && makeWay(queue, consumer, quietMs, engine.now, after)) isBusy = true;
    }
    const held = own === undefined ? [] : suspectsOf(own, consumer, engine.now);
    return { isBusy, isQuiet: held.some(({ slot }) => slot.entry.position === position) };
  }

  #keptParts(command: unknown): unknown {
    const asked = command as KeptPart | { readonly topic: TopicId };
    if ('topic' in asked) return this.#engine.kept.queuesOf(asked.topic);
    this.#engine.kept.addPart(asked);
    return null;
  }

  /** An unavailable partition leaves its queues' counts incomplete instead of failing the list. */
  #list({ name, extension, brief, popOnly, dropsDormant }: RequestOf<'listQueues'>, caller: Caller): void {
    const { state, keeper } = this.#engine;
    const { recheck } = caller;
    const dormant = dropsDormant ? [...state.named(name ?? '', true)].filter(({ isDormant }) => isDormant) : [];
    const undo = dormant.length > 0 ? dropsDormant?.undo : undefined;
    for (const part of dormant) {
      if (undo !== undefined) keeper.keepAll(part, { undo, isWhole: true });
      this.#engine.delete(part);
    }
    const commit = (reply: QueueReply | Fault): void => this.#commitKept(undo, caller, reply);
    const candidates = name !== undefined && extension === undefined ? state.named(name) : state.visible();
    const queues = [...candidates].filter(
      (queue) =>
        queue.extension === extension &&
        (name ?? queue.ref.name) === queue.ref.name &&
        (!popOnly || isPopQueue(queue.ref, queue.settings)),
    );
    const collect = gather<QueueReport>(queues.length, (reports) => commit({ call: 'listQueues', queues: reports }));
    for (const [index, queue] of queues.entries()) {
      const report = (end: number, begin = 0): void => {
        const workers = this.consumers.workers.of(queue, this.#engine.now);
        const counts = { ...this.#report(queue, end, begin), workerCount: workers.length };
        if (name === undefined || brief) collect(index, counts);
        else if (counts.ready + counts.leased + counts.delayed + counts.parked === 0)
          collect(index, { ...counts, workers });
        else
          oldestTimestamp(this.#engine, queue, (oldest) =>
            collect(index, { ...counts, workers, ...(oldest !== undefined && { oldestTimestamp: oldest }) }),
          );
      };
      this.#findBounds(queue, { respond: () => report(0), recheck }, report);
    }
  }

  #locate(request: SingleQueueRequest, caller: Caller): void {
    const ref = request.queue;
    const creating = this.#creating.size === 0 ? undefined : this.#creating.get(keyOf(ref));
    const queue = this.#engine.state.find(ref);
    const declaration =
      request.call === 'declareQueue' ? request : request.call === 'acquire' ? request.declare : undefined;
    const serve = (declared: Result<Queue>): void =>
      declared.ok ? this.#serve(declared.value, request, caller) : caller.respond(declared.fault);
    const denied =
      caller.recheck() ??
      (queue && caller.principal && checkBoundTopics(this.#engine, queue, request, caller.principal));
    const runAs = declaration && declaringUser(this.#engine, queue, declaration, caller.principal);
    const { client } = this.#engine;
    // RocketMQ's POP consumers declare partition queues without regard to the definition.
    const evaded =
      declaration && 'topic' in ref && wholeQueueSettingIn(definitionOf(client.metadata.documents, ref.name).settings);
    if (denied) caller.respond(denied);
    else if (evaded)
      caller.respond(
        fault('INVALID_REQUEST', `queue ${ref.name} has ${evaded}, so only native workers can consume it`),
      );
    else if (creating !== undefined) creating.push(() => this.#locate(request, caller));
    else if (declaration === undefined)
      serve(
        queue === undefined
          ? { ok: false, fault: request.call === 'settle' ? this.#engine.whyDeleted({ ref }) : unknownQueue(ref) }
          : ok(queue),
      );
    else if (queue !== undefined || !('topic' in ref))
      serve(this.#declare(ref, declaration, { runAs, reorders: declaration.reorders }));
    else if (declaration.unlessAdded && ref.partition > 0) caller.respond(unknownQueue(ref));
    else {
      const waiting: (() => void)[] = [];
      this.#creating.set(keyOf(ref), waiting);
      this.#findStart(ref, declaration.from, (start) => {
        this.#creating.delete(keyOf(ref));
        const revoked = caller.recheck();
        if (revoked !== null) caller.respond(revoked);
        else serve(start.ok ? this.#declare(ref, declaration, { start: start.value, runAs }) : start);
        for (const retry of waiting) retry();
      });
    }
  }

  /** A request that has waited must neither bring back a deleted named queue nor undo a change of its settings. */
  #declare(ref: QueueRef, declaration: QueueDeclaration, options: Parameters<Engine['declare']>[2]): Result<Queue> {
    const { documents } = this.#engine.client.metadata;
    const { settings = {}, definitionsVersion } = declaration;
    if (definitionsVersion === undefined) return this.#engine.declare(ref, settings, options);
    const ownVersion = documents.version(QUEUE_DOCUMENTS);
    const version = Math.max(ownVersion, definitionsVersion);
    const definition = ownVersion > definitionsVersion ? definitionOf(documents, ref.name) : undefined;
    if (definition !== undefined && definition.kind !== ('topic' in ref ? 'partition' : 'indexed'))
      return { ok: false, fault: unknownQueue(ref) };
    const existing = this.#engine.state.find(ref);
    if (existing !== undefined && version < (this.#versions.get(existing) ?? 0))
      return this.#engine.declare(ref, {}, options);
    const latest = definition === undefined ? settings : declaredSettings(definition);
    const declared = this.#engine.declare(ref, latest, options);
    if (declared.ok) this.#versions.set(declared.value, version);
    return declared;
  }

  #findStart(
    ref: PartitionQueueRef,
    from: QueueDeclaration['from'],
    then: (start: Result<readonly [PartitionId, number]>) => void,
  ): void {
    const { client, reader } = this.#engine;
    const unknown = { ok: false, fault: TOPIC_GONE } as const;
    client.topics.refresh(ref.topic, () => {
      const topic = client.topics.get(ref.topic);
      const log = topic === undefined ? unknown : partitionAt(topic, ref);
      if (!log.ok) return then(log);
      const at = typeof from === 'object' ? from.timestamp : typeof from === 'number' ? 'end' : (from ?? 'begin');
      reader.find(log.value, at, (found) => {
        if (client.topics.get(ref.topic) === undefined) then(unknown);
        else if (found.type === 'refused') then({ ok: false, fault: found.fault });
        else if (typeof from !== 'number') then(ok([log.value, found.offset]));
        else if (isIntegerIn(from, 0, found.offset)) then(ok([log.value, from]));
        else then(failed('OFFSET_OUT_OF_RANGE', `the start offset must be from 0 to ${found.offset}, got ${from}`));
      });
    });
  }

  /** Waits until the queue knows of every committed record. Passes on the end offset of a partition queue. */
  #catchUp(queue: Queue, { respond, recheck }: Pick<Caller, 'respond' | 'recheck'>, then: (end: number) => void): void {
    const { backlog } = queue.window;
    const engine = this.#engine;
    const proceed = (failure: Fault | null, end = 0): void => {
      const refusal = engine.state.has(queue) && !queue.isDormant ? (failure ?? recheck()) : engine.whyDeleted(queue);
      if (refusal === null) then(end);
      else respond(refusal);
    };
    if (backlog.indexed) this.#router.barrierOf(queue, proceed);
    else
      engine.reader.find(backlog.log, 'end', (found) =>
        found.type === 'found' ? proceed(null, found.offset) : proceed(found.fault),
      );
  }

  /** Like {@link #catchUp}, and also passes on the partition's first offset. */
  #findBounds(
    queue: Queue,
    caller: Pick<Caller, 'respond' | 'recheck'>,
    then: (end: number, begin: number) => void,
  ): void {
    const { backlog } = queue.window;
    const catchUp = (begin: number): void => this.#catchUp(queue, caller, (end) => then(end, begin));
    if (backlog.indexed) this.#engine.hidden.whenCurrent(queue, () => catchUp(0));
    else
      this.#engine.reader.find(backlog.log, 'begin', (found) => {
        if (found.type === 'found') catchUp(found.offset);
        else
          caller.respond(
            this.#engine.state.has(queue) && !queue.isDormant ? found.fault : this.#engine.whyDeleted(queue),
          );
      });
  }

  #report(queue: Queue, end: number, begin = 0): QueueReport {
    const parkedReason = this.#engine.deadLetters.parkedReason(queue);
    return { ...queue.report(end, this.#engine.state.bindingsOf(queue), begin), ...(parkedReason && { parkedReason }) };
  }

  /** Returns true if the request waits for its undo entry. It then starts again, without the id if no entry can be stored. */
  #awaitsEntry(queue: Queue, request: SingleQueueRequest, caller: Caller, action: string): boolean {
    const { keeper } = this.#engine;
    const { undo: id, ...final } = request as SingleQueueRequest & { readonly undo?: string };
    if (id !== undefined && keeper.isUndone(id)) {
      caller.respond(fault('INVALID_REQUEST', `this command was undone as ${id} while it was under way`));
      return true;
    }
    const isOpen = id === undefined || keeper.isOpen(id, queue);
    if (isOpen === false) this.#locate(final as SingleQueueRequest, caller);
    else if (isOpen === undefined)
      keeper.open(queue, { id: id as string, action, principal: caller.principal }, (failure) =>
        failure === null ? this.#locate(request, caller) : caller.respond(failure),
      );
    return isOpen !== true;
  }

  /** The reply waits until the undo entry has the count of the kept messages. */
  #commitKept(undo: string | undefined, { commit }: Caller, reply: QueueReply | Fault): void {
    if (undo === undefined) commit(reply);
    else this.#engine.keeper.report(undo, () => commit(reply));
  }

  #serve(queue: Queue, request: SingleQueueRequest, caller: Caller): void {
    const removes =
      request.call === 'removeMessages' || (request.call === 'changeMessage' && request.action === 'remove');
    if (removes && !request.validateOnly && this.#awaitsEntry(queue, request, caller, 'queue clean')) return;
    const { from, commit } = caller;
    const { consumers } = this;
    const { call } = request;
    if (call === 'acquire' || call === 'settle' || call === 'declareQueue' || call === 'resetQueue')
      this.popExpiry.used(queue);
    switch (call) {
      case 'acquire':
        if (request.waitMs > 0 || queue.ready > 0 || !queue.window.backlog.indexed)
          consumers.acquire(queue, request, caller);
        else this.#catchUp(queue, caller, () => consumers.acquire(queue, request, caller));
        break;
      case 'settle':
        if (queue.settings.jobs && !request.silent) this.#messages.settleJobs(queue, request, caller);
        else settle(this.#engine, queue, request, caller);
        break;
      case 'browseQueue':
      case 'changeMessage':
      case 'findJobs':
      case 'countJobs':
      case 'addJobs':
      case 'confirmJobs':
      case 'awaitJobs':
        this.#messages.handle(queue, request, caller);
        break;
      case 'cancelAcquire':
      case 'releaseLeases':
        if (call === 'releaseLeases' || request.abandoned) consumers.withholdUnsent(queue, request.owner);
        for (const owner of [request.owner, boundOwner(from, request.owner)]) {
          consumers.cancelAcquires(queue, owner);
          if (call === 'releaseLeases') queue.release(owner, queue.settings.jobs ? WORKER_CLOSED : undefined);
        }
        commit({ call });
        break;
      default:
        this.#administer(queue, request, caller);
    }
  }

  #administer(queue: Queue, request: SingleQueueRequest, caller: Caller): void {
    const { respond, commit } = caller;
    const engine = this.#engine;
    const { call } = request;
    switch (call) {
      case 'declareQueue':
        this.#catchUp(queue, caller, (end) =>
          trimOutcomes(engine, queue, end, request, (trimmed) => {
            if ('code' in trimmed) return commit(trimmed);
            const { count, ...oldest } = trimmed;
            commit({ call, report: { ...this.#report(queue, end), ...oldest }, ...(count !== undefined && { count }) });
          }),
        );
        break;
      case 'describeQueue':
        this.#findBounds(queue, caller, (end, begin) =>
          commit({ call, report: this.#report(queue, end, begin), partitionsAtStart: queue.partitionsAtStart }),
        );
        break;
      case 'purgeQueue':
        this.#findBounds(queue, caller, (end, begin) => {
          // A purge takes only the messages that its user can see.
          if (!request.validateOnly) this.#engine.hidden.spareBefore(queue, begin);
          this.#purge(queue, end, request, caller);
        });
        break;
      case 'deleteQueue':
        this.#catchUp(queue, caller, (end) => this.#delete(queue, end, request, caller));
        break;
      case 'resetQueue':
        this.#reset(queue, request, caller);
        break;
      case 'unparkQueue':
        commit({ call, count: queue.unpark(request.action) });
        break;
      case 'peekQueue': {
        const count = Math.min(request.messagesMax, PEEK_MESSAGES_MAX);
        this.#catchUp(queue, caller, () =>
          peek(engine, queue, request.from, count, (messages) => {
            // A topic may have been bound, or a right revoked, while the request waited.
            const rights = [...new Set(messages.map(({ topic }) => topic))].map((topic) =>
              onTopic('read', engine.client.topics.get(topic)?.name),
            );
            commit(
              caller.recheck() ??
                (caller.principal && denyIndirect(engine.security, caller.principal, rights)) ?? { call, messages },
            );
          }),
        );
        break;
      }
      case 'removeMessages':
        removeMessages(
          engine,
          queue,
          {
            positions: request.validateOnly ? [] : request.positions,
            moveTo: request.moveTo,
            undo: request.moveTo === undefined ? request.undo : undefined,
            principal: caller.principal,
            recheck: caller.recheck,
          },
          ({ length }, failure) => commit(failure ?? { call, count: length }),
        );
        break;
      case 'bind':
        this.#bind(queue, request, caller);
        break;
      case 'unbind':
        this.#catchUp(queue, caller, () => {
          this.#router.unfollow(queue.id, request.topic);
          commit({ call });
        });
        break;
      case 'enqueue':
        this.#enqueue(queue, request, caller);
        break;
      default:
        respond(fault('UNKNOWN_CALL', `${call} is not a queue request`));
    }
  }

  #purge(queue: Queue, end: number, request: RequestOf<'purgeQueue'>, caller: Caller): void {
    const { client, keeper } = this.#engine;
    const { ready, delayed, parked } = queue.report(end, []);
    const undo = ready + delayed + parked > 0 ? request.undo : undefined;
    if (request.validateOnly) caller.commit({ call: request.call, count: 0 });
    else if (!queue.preparePurge()) client.after(PURGE_RETRY_MS, () => this.#administer(queue, request, caller));
    else if (undo === undefined || !this.#awaitsEntry(queue, request, caller, 'queue purge')) {
      if (undo !== undefined) keeper.keepAll(queue, { undo, end });
      this.#commitKept(undo, caller, { call: request.call, count: queue.purge(end) });
    }
  }

  #delete(queue: Queue, end: number, request: RequestOf<'deleteQueue'>, caller: Caller): void {
    const engine = this.#engine;
    const { call, undo } = request;
    const { ready, bindings } = this.#report(queue, end);
    if (this.#awaitsEntry(queue, request, caller, 'queue delete')) return;
    if (undo !== undefined) {
      const progressIn = (topic: TopicId) => {
        const offsets = (engine.client.topics.get(topic) ?? engine.client.metadata.storedTopic(topic))?.partitions.map(
          (log) => this.#router.routedTo(queue.id, log) ?? 0,
        );
        const binding = engine.state.following.bindings.get(queue.id)?.get(topic);
        return binding ? ([topic, offsets ?? [], binding] as const) : ([topic, offsets ?? []] as const);
      };
      // Unlike the bindings, these include the topics that are kept for undo.
      const followed = [...engine.state.followers].flatMap(([topic, all]) => (all.has(queue.id) ? topic : []));
      const topics = queue.window.backlog.indexed && { topics: followed.map(progressIn) };
      engine.keeper.keepAll(queue, { undo, isWhole: true, ...topics });
    }
    for (const topic of bindings) this.#router.unfollow(queue.id, topic);
    engine.delete(queue);
    this.#commitKept(undo, caller, { call, count: ready });
  }

  #reset(queue: Queue, request: RequestOf<'resetQueue'>, caller: Caller): void {
    const { to, unfinished, advances, validateOnly, undo } = request;
    const { respond, commit } = caller;
    const engine = this.#engine;
    const ref = queue.ref as PartitionQueueRef;
    this.#findStart(ref, to, (start) => {
      if (!start.ok) return respond(start.fault);
      this.#catchUp(queue, caller, (end) => {
        const [log, next] = start.value;
        const skips = advances === undefined && unfinished === undefined && next > this.#report(queue, end).start;
        const { documents } = engine.client.metadata;
        const refusal = skips ? queueProtection(documents, ref.name, 'no reset may skip its messages') : null;
        if (refusal !== null) return respond(refusal);
        if (validateOnly || (advances !== undefined && (advances !== queue.id || queue.advance(next))))
          return commit({ call: 'resetQueue', report: this.#report(queue, end) });
        if (engine.full) return respond(engine.init.queueBudget.refusal('QUEUE_FULL'));
        // A request that arrives after the promotion would replace the adopted progress.
        if (unfinished && engine.client.metadata.topic(ref.topic)?.mirror?.state !== 'copying')
          return respond(fault('INVALID_REQUEST', `topic ${ref.topic} no longer follows a mirror`));
        if (this.#awaitsEntry(queue, request, caller, 'queue reset')) return;
        if (undo !== undefined) engine.keeper.keepAll(queue, { undo, isWhole: true });
        const kept = unfinished?.filter((offset) => offset < next) ?? [];
        this.consumers.cancelAcquires(queue);
        this.consumers.withholdUnsent(queue);
        engine.delete(queue);
        const fresh = engine.declare(queue.ref, queue.settings, {
          start: [log, kept[0] ?? next],
          runAs: queue.runAs,
          evenIfFull: true,
        });
        for (const [index, offset] of kept.entries()) {
          const last = (kept[index + 1] ?? next) - 1;
          if (fresh.ok && last > offset) fresh.value.window.skip(offset + 1, last);
        }
        if (fresh.ok && kept.length > 0) fresh.value.wake();
        this.#commitKept(
          undo,
          caller,
          fresh.ok ? { call: 'resetQueue', report: this.#report(fresh.value, end) } : fresh.fault,
        );
      });
    });
  }

  #bind(queue: Queue, { topic, since }: RequestOf<'bind'>, { respond, commit, principal }: Caller): void {
    const { client, state, deadLetters } = this.#engine;
    const { deadLetterTopic, overflow } = queue.settings;
    const bind = (): void =>
      this.bindings.bind(queue.id, topic, since, principal, (failure) => {
        this.#uncommittedBinds++;
        this.#engine.whenCommitted(() => this.#uncommittedBinds--);
        if (state.has(queue)) return commit(failure ?? { call: 'bind' });
        this.#router.unfollow(queue.id, topic);
        respond(unknownQueue(queue.ref));
      });
    client.topics.refresh(topic, () => {
      if (client.topics.get(topic)?.name === deadLetterTopic)
        respond(fault('INVALID_REQUEST', `a queue cannot be bound to its own dead-letter topic, ${deadLetterTopic}`));
      else if (queue.settings.jobs)
        this.#prepareJobTopics(queue, topic, (failure) => (failure ? respond(failure) : bind()));
      // Refused messages are not kept, so they cannot wait for their topic to be created.
      else if (overflow === 'reject-publish-dlx' && deadLetterTopic !== '')
        deadLetters.ensureTarget(deadLetterTopic, deadLetters.runAsOf(queue), { topic }, (target) =>
          target.ok ? bind() : respond(target.fault),
        );
      else bind();
    });
  }

  /** Clients follow these topics to learn of finished jobs, so they exist from the start. */
  #prepareJobTopics(queue: Queue, topic: TopicId, then: (failure: Fault | undefined) => void): void {
    const { deadLetters } = this.#engine;
    const names = [resultsTopicOf(queue.ref.name), queue.settings.deadLetterTopic];
    const ensure = (name: string, done: (target: Result<Topic>) => void): void =>
      deadLetters.ensureTarget(name, deadLetters.runAsOf(queue), { topic }, done, queue);
    // The dead-letter topic derives its retention from the settings of the jobs' topic.
    this.bindings.setUpJobTopic(topic, (refusal) => {
      if (refusal !== null) return then(refusal);
      gatherEach(names, ensure, (targets) => {
        const [results] = targets;
        const failure = targets.find((target) => !target.ok)?.fault;
        then(failure ?? (results?.ok ? checkResultsTopic(results.value, topic) : undefined));
      });
    });
  }

  #enqueue(queue: Queue, { messages }: RequestOf<'enqueue'>, { respond, commit, recheck }: Caller): void {
    const unbound = messages.find(({ topic }) => !this.#engine.state.followers.get(topic)?.has(queue.id));
    if (unbound !== undefined && this.#engine.client.topics.get(unbound.topic) === undefined) respond(TOPIC_GONE);
    else if (unbound !== undefined)
      respond(fault('INVALID_REQUEST', `queue ${queue.ref.name} is not bound to topic ${unbound.topic}`));
    else if (queue.settings.overflow === 'reject-publish' && queue.refuses(0))
      respond({ call: 'enqueue', outcomes: messages.map(() => queueFull(queue)) });
    else
      this.#publisher.publish(
        messages,
        (outcomes) =>
          (this.#uncommittedBinds > 0 ? commit : respond)({
            call: 'enqueue',
            outcomes: outcomes.map(({ rejected, queues: _, ...outcome }) => (rejected ? queueFull(queue) : outcome)),
          }),
        () => new Array(messages.length).fill(recheck()),
      );
  }
}
