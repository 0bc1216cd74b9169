/**
 * Manages all mirrors: serves their commands, and copies topics, group offsets, ACL rules and schemas. The records are
 * copied by `mirror-fetcher`. It also adopts the state of consumers from a backup.
 * Kind `mirrors`, active on the node that leads `MIRRORS_HOME`.
 * Lives on: shard 0. View: the shard's metadata, and the sources.
 */

import type { Actor, ActorFactory, Address, Context, Message } from '../../runtime/actor.ts';
import type { Principal } from '../../src/model/access/principal.ts';
import type { EmitMetric } from '../../src/model/activity/metrics.ts';
import { fault } from '../../src/model/faults.ts';
import { mirrorNamed, mirrorsOf } from '../../src/model/mirror/documents.ts';
import type { MirrorPreview, MirrorResults, MirrorStatus } from '../../src/model/mirror/reports.ts';
import {
  checkMirrorName,
  type MirrorAction,
  type MirrorOptions,
  parseMirrorOptions,
} from '../../src/model/mirror/spec.ts';
import { NO_IMPACT, noting } from '../../src/model/operations/impact.ts';
import type { ReplyOf, RequestOf } from '../../src/requests/request.ts';
import { runTask, type Task } from '../messaging/task.ts';
import { type CheckResponse, MIRRORS_HOME, type MirrorsRequest, type MirrorsResponse } from './contract.ts';
import { attempt, MirrorError, MirrorHost, type MirrorInit, type MirrorTools, refusal } from './host.ts';
import { alterMirror, checkDeletion, deleteMirror, planMirror, resumeMirror, setState } from './manager/definitions.ts';
import { deletionImpact, reversalImpact } from './manager/impact.ts';
import { checkPlan, previewPromotion, promote } from './manager/promotion.ts';
import { type Run, Runs } from './manager/runs.ts';
import { emitMetrics, statusOf, summaryOf } from './manager/status.ts';
import { MirrorSync } from './manager/sync.ts';
import { isRetryable, retrying } from './manager/verification.ts';
import { verifyMirror } from './manager/verify-mirror.ts';
import { promoteFrozen, rewind } from './replacement/commands.ts';
import { checkNoRehearsal, endRehearsal, rehearsalImpact, rehearse } from './replacement/rehearsal.ts';
import { checkReplaceable, frozenOf } from './replacement/replacements.ts';
import { endReplacement, Reversal } from './replacement/reversal.ts';
import { Restores } from './restores.ts';
import { skipSchemaIds } from './schemas/promotion.ts';
import { lossesOf } from './state/losses.ts';

/** A status waits this long for fresh offsets, and otherwise shows the last ones. */
const STATUS_WAIT_MS = 2_000;
/** Once the topics exist, their records can fill a thin link, and the rest of the first round then takes long. */
const FIRST_ROUND_WAIT_MS = 15_000;
const REVERSE_CHECK_MS = 200;
const LOAD_WAIT_MS = 20;
const LOAD_WAITS_MAX = 100;
const GIVE_UP = 'To give them up, run "callboard mirror promote --force" first.';

type Command = { [A in MirrorAction]: { readonly action: A; readonly options: MirrorOptions[A] } }[MirrorAction];

class Mirrors implements Actor {
  readonly #host: MirrorHost;
  readonly #runs: Runs;
  readonly #restores: Restores;
  /** By the mirror's id. Empty on the other nodes. */
  readonly #syncs = new Map<string, MirrorSync>();

  constructor(context: Context, init: MirrorInit, tools: MirrorTools) {
    this.#host = new MirrorHost(context, init, tools, () => this.#reconcile());
    this.#runs = new Runs(this.#host);
    this.#restores = new Restores(this.#host);
  }

  receive(received: Message, from: Address): void {
    const message = received as MirrorsRequest;
    if (message.type === 'fetchProblems')
      this.#syncs.get(message.mirror)?.noteFetchProblems(`${from.node} ${from.name}`, message.problems);
    else if (message.type === 'checkSource' || message.type === 'mirror' || message.type === 'restore')
      runTask(attempt(this.#answer(message)), (outcome) => {
        const { request } = message;
        const response = outcome instanceof MirrorError ? { type: 'refused', request, fault: outcome.fault } : outcome;
        this.#host.context.reply(from, response);
      });
    else this.#host.receive(received);
  }

  *#answer(message: Extract<MirrorsRequest, { request: number }>): Task<MirrorsResponse | CheckResponse> {
    const { request } = message;
    if (message.type === 'checkSource') {
      const sync = this.#syncs.get(message.mirror);
      if (sync === undefined) throw new MirrorError(fault('UNAVAILABLE', 'no node manages the mirror at the moment'));
      yield* sync.timeline.confirm(this.#host.context.monotonic() - message.ageMs);
      return { type: 'sourceChecked', request };
    }
    if (message.type === 'mirror')
      return { type: 'mirrored', request, reply: yield* this.#serve(message.ask, message.runAs) };
    yield* this.#awaitLeadership();
    const reply = yield* this.#runs.start(() => this.#restores.run(message.backup, message.step));
    return { type: 'mirrored', request, reply };
  }

  *#awaitLeadership(): Task {
    const host = this.#host;
    for (let waits = 0; !host.isLoaded && waits < LOAD_WAITS_MAX; waits++) yield* host.sleep(LOAD_WAIT_MS);
    if (!host.isLoaded || !host.metadata.leads(MIRRORS_HOME))
      throw new MirrorError(fault('UNAVAILABLE', 'no node manages the mirrors at the moment'));
  }

  afterTurn(): void {
    this.#host.afterTurn();
  }

  stopped(): void {
    for (const release of this.#host.releases) release();
  }

  metrics(emit: EmitMetric): void {
    for (const sync of this.#syncs.values()) emitMetrics(this.#host, sync, emit);
  }

  inspect(): unknown {
    return { mirrors: [...this.#syncs.values()].map(({ mirror }) => mirror.name) };
  }

  #reconcile(): void {
    const { metadata } = this.#host;
    const mirrors = metadata.leads(MIRRORS_HOME) ? mirrorsOf(metadata.documents) : [];
    for (const [id, sync] of this.#syncs)
      if (!mirrors.some((mirror) => mirror.id === id) && this.#syncs.delete(id)) sync.close();
    for (const mirror of mirrors) {
      const sync =
        this.#syncs.get(mirror.id) ?? new MirrorSync(this.#host, mirror, (own) => new Reversal(this.#host, own));
      this.#syncs.set(mirror.id, sync);
      sync.update(mirror);
    }
    this.#restores.endInterrupted();
  }

  #syncOf(name: string): MirrorSync {
    const { metadata } = this.#host;
    this.#reconcile();
    const mirror = mirrorNamed(metadata.documents, name);
    if (mirror === undefined) throw new MirrorError(fault('UNKNOWN_MIRROR', `there is no mirror ${name}`));
    const sync = this.#syncs.get(mirror.id);
    if (sync === undefined) throw new MirrorError(fault('UNAVAILABLE', 'another node has taken over the mirrors'));
    return sync;
  }

  *#serve(
    { action, name, options: json, job = '' }: RequestOf<'mirror'>,
    runAs: Principal | undefined,
  ): Task<ReplyOf<'mirror'>> {
    const host = this.#host;
    if (action === 'wait') return yield* this.#runs.wait(job);
    const options = parseMirrorOptions(action, json);
    const invalid = options.ok ? (action === 'list' ? null : checkMirrorName(name)) : options.fault;
    if (invalid !== null) throw new MirrorError(invalid);
    yield* this.#awaitLeadership();
    const command = { action, options: options.ok && options.value } as Command;
    const reply = (result: unknown): ReplyOf<'mirror'> => ({ call: 'mirror', result: JSON.stringify(result) });
    if (action === 'status') return reply(yield* this.#status(name));
    if (action !== 'list') return yield* this.#runs.start((started) => this.#run(started, name, command, runAs));
    this.#reconcile();
    return reply([...this.#syncs.values()].map((sync) => summaryOf(host, sync)));
  }

  *#status(name: string): Task<MirrorStatus> {
    const sync = this.#syncOf(name);
    if (sync.mirror.state !== 'promoted') yield* this.#host.spawn(sync.measure())(STATUS_WAIT_MS);
    return statusOf(this.#host, sync);
  }

  *#run(run: Run, name: string, { action, options }: Command, runAs: Principal | undefined): Task<unknown> {
    const host = this.#host;
    if (action === 'reverse') return yield* this.#reverse(run, name, options, runAs);
    if (action === 'create') {
      yield* (yield* planMirror(host, run, name, options, { reverses: false, runAs })).create();
      return yield* this.#begin(run, this.#syncOf(name));
    }
    const sync = this.#syncOf(name);
    if (action === 'verify') return yield* verifyMirror(host, run, sync, options);
    if (action === 'promote') return yield* this.#promote(run, sync, options);
    if (action === 'resume') return yield* this.#resume(run, sync, options);
    if (action === 'delete') return yield* this.#delete(run, sync, options);
    if (action === 'alter')
      yield* alterMirror(host, run, { ...sync.mirror, runAs: runAs ?? sync.mirror.runAs }, options);
    else yield* setState(host, sync.mirror, 'paused');
    return yield* this.#status(name);
  }

  *#promote(run: Run, sync: MirrorSync, options: MirrorOptions['promote']): Task<MirrorResults['promote']> {
    const host = this.#host;
    if (options.trial) return yield* sync.reversal.exclusively(rehearse(host, run, sync, options.dryRun));
    checkNoRehearsal(sync.mirror);
    if (options.force && !options.topics && frozenOf(host, sync.mirror).length > 0)
      return yield* promoteFrozen(host, run, sync, options);
    return yield* (options.dryRun ? previewPromotion : promote)(host, run, sync, options);
  }

  *#resume(run: Run, sync: MirrorSync, options: MirrorOptions['resume']): Task<MirrorStatus> {
    const host = this.#host;
    const { name, rehearsal } = sync.mirror;
    if (options.rewind) {
      checkNoRehearsal(sync.mirror);
      const impact = yield* rewind(host, run, sync, options);
      return { ...(yield* options.dryRun ? this.#status(name) : this.#begin(run, sync)), impact };
    }
    const ended = rehearsal && { impact: yield* rehearsalImpact(host, sync.mirror) };
    if (options.dryRun) return { ...(yield* this.#status(name)), impact: NO_IMPACT, ...ended };
    if (rehearsal !== undefined) {
      yield* run.commit();
      // After a restart, the topics that the interrupted attempt has replaced may still be on their way out.
      const mayRetry = (error: MirrorError): boolean => isRetryable(error) || error.fault.code === 'UNKNOWN_PARTITION';
      yield* sync.reversal.exclusively(retrying(host, () => endRehearsal(host, sync), mayRetry));
    }
    yield* resumeMirror(host, this.#syncOf(name).mirror, options);
    return { ...(yield* this.#status(name)), ...ended };
  }

  /** With `discard`, it also continues a reverse that has stopped because it would destroy messages. */
  *#reverse(
    run: Run,
    name: string,
    { dryRun, ...spec }: MirrorOptions['reverse'],
    runAs: Principal | undefined,
  ): Task<MirrorResults['reverse'] | MirrorPreview> {
    const host = this.#host;
    const begun = spec.discard ? mirrorNamed(host.metadata.documents, name) : undefined;
    if (begun && host.topicsOf(begun).some(({ mirror }) => mirror?.state === 'reversing')) {
      const losses = this.#syncOf(name).reversal.refusedLosses?.message ?? 'it may destroy messages';
      const impact = noting(`It continues although ${losses}.`);
      if (dryRun) return { impact };
      const { skipSchemas: _, ...change } = spec;
      yield* alterMirror(host, run, { ...begun, runAs: runAs ?? begun.runAs }, change);
      return { ...(yield* this.#begin(run, this.#syncOf(name))), impact };
    }
    const { reversals, notes, create } = yield* planMirror(host, run, name, spec, { reverses: true, runAs });
    yield* checkReplaceable(
      host,
      reversals.map(({ topic }) => topic),
      'Reverse fewer topics at a time: give --topics, and widen the selection with "callboard mirror alter".',
    );
    // Without `discard`, the plan has found that there are none.
    const losses = spec.discard ? yield* attempt(lossesOf(host, reversals)) : [];
    const impact = yield* reversalImpact(
      host,
      reversals,
      losses instanceof MirrorError ? ['unknown messages'] : losses,
      notes,
    );
    if (dryRun) return { impact };
    yield* create();
    return { ...(yield* this.#begin(run, this.#syncOf(name))), impact };
  }

  /** Waits until the topics exist, and those of a reverse have been replaced. Both go on without a client. */
  *#begin(run: Run, sync: MirrorSync): Task<MirrorStatus> {
    const host = this.#host;
    run.proceed('the mirror exists, and is creating its topics');
    yield* sync.copySchemas();
    const round = host.spawn(sync.round());
    while ((yield* round(FIRST_ROUND_WAIT_MS)) === undefined) if (sync.findings.has('topics')) break;
    yield* host.spawn(sync.copyState())(STATUS_WAIT_MS);
    const isReplacing = sync.mirror.reverses || frozenOf(host, sync.mirror).length > 0;
    host.spawn(sync.reversal.advance());
    for (;;) {
      const { topics, problems, name } = statusOf(host, sync);
      const topic = topics.find(({ state }) => state === 'reversing')?.topic;
      if (topic === undefined) break;
      if (sync.reversal.refusedLosses !== null && !sync.mirror.discard) throw sync.reversal.refusedLosses;
      run.proceed(`replacing ${topic}: ${problems[0]?.message ?? sync.reversal.doing}`);
      yield* host.sleep(REVERSE_CHECK_MS);
      this.#syncOf(name);
    }
    if (isReplacing && sync.mirror.state !== 'copying')
      throw refusal('another command has stopped the mirror', 'See "callboard mirror status".');
    if (isReplacing) yield* sync.reversal.exclusively(sync.round());
    return yield* this.#status(sync.mirror.name);
  }

  /** Topics that are kept get the copied state, as in a forced promotion. */
  *#delete(run: Run, sync: MirrorSync, options: MirrorOptions['delete']): Task<MirrorResults['delete']> {
    checkNoRehearsal(sync.mirror);
    const names = checkDeletion(this.#host, sync.mirror, options);
    if (!options.dryRun && frozenOf(this.#host, sync.mirror).length > 0) {
      yield* run.commit();
      yield* endReplacement(this.#host, sync);
    }
    const adopts = options.topics === 'keep' && !options.discard;
    const kept = adopts ? sync.copying.map(({ name }) => name) : [];
    const impact = yield* deletionImpact(this.#host, sync, options);
    if (options.dryRun) {
      if (kept.length > 0) checkPlan(yield* sync.preview(null), false, GIVE_UP);
      return { topics: names, impact };
    }
    if (options.discard || options.topics === 'delete') yield* sync.abandonPromotion();
    const unfinished = yield* sync.finishPromotion();
    if (unfinished !== null) throw unfinished;
    if (kept.length > 0) {
      const plan = yield* sync.preview(null);
      checkPlan(plan, false, GIVE_UP);
      yield* run.commit();
      yield* skipSchemaIds(this.#host, sync.mirror);
      yield* sync.promote(null, plan);
    }
    const { topics } = yield* deleteMirror(this.#host, this.#syncOf(sync.mirror.name).mirror, options, sync.state);
    const all = [...new Set([...kept, ...topics, ...(options.topics === 'keep' ? names : [])])];
    return { topics: all, ...(all.length > 0 && { impact }) };
  }
}

export const mirrorsWith =
  <Init extends MirrorInit>(toolsOf: (init: Init) => MirrorTools): ActorFactory<Init> =>
  (context, _key, init) =>
    new Mirrors(context, init, toolsOf(init));
