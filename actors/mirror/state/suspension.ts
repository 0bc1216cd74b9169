/** The steps with which a promotion or a restore suspends state logs, and replaces their state. */

import { assert } from '../../../src/base/assert.ts';
import { fault } from '../../../src/model/faults.ts';
import { FIRST_SCHEDULER_PARTITION, type PartitionId } from '../../../src/model/ids.ts';
import { MIRROR_DOCUMENTS } from '../../../src/model/mirror/link.ts';
import { ADOPTION, type Adoption, adoptionOf } from '../../../src/model/mirror/state.ts';
import { IN_USE_DOCUMENTS } from '../../delivery/in-use.ts';
import type { Task } from '../../messaging/task.ts';
import { queueCoordinatorAddress } from '../../queue-coordinator/contract.ts';
import { schedulerAddress } from '../../scheduler/contract.ts';
import { freshUuid } from '../../uuid.ts';
import { MIRRORS_HOME } from '../contract.ts';
import { attempt, MirrorError, type MirrorHost } from '../host.ts';
import { Entries } from './entries.ts';
import { Plan } from './plan.ts';
import { QueueMerge } from './queues.ts';
import { installSchedules } from './schedules.ts';
import { Side } from './side.ts';
import { Survey } from './survey.ts';

/** Other nodes learn of a new token a moment later. */
const CONFIRM_RETRY_MS = 20;
const CONFIRM_ATTEMPTS = 100;

export const isQueueLog = (log: PartitionId): boolean => log < FIRST_SCHEDULER_PARTITION;
const interrupted = (message: string): MirrorError => new MirrorError(fault('UNAVAILABLE', message));

export function* storeAdoption(host: MirrorHost, before: Adoption | undefined, after: Adoption | null): Task {
  const { metadata } = host;
  if (!metadata.leads(MIRRORS_HOME)) throw interrupted('another node has taken over the mirrors');
  if (adoptionOf(metadata.documents)?.token !== before?.token)
    throw interrupted('another promotion or restore is running');
  const ifVersion = metadata.documents.get(MIRROR_DOCUMENTS, ADOPTION)?.version ?? 0;
  const failure = yield* attempt(host.write([{ key: ADOPTION, json: after && JSON.stringify(after), ifVersion }]));
  if (failure instanceof MirrorError)
    throw failure.fault.code === 'VERSION_CONFLICT' ? interrupted(failure.message) : failure;
}

export function* beginAdoption(host: MirrorHost, of: Omit<Adoption, 'token' | 'ends' | 'isInstalled'>): Task<Adoption> {
  const adoption = { ...of, token: freshUuid(host.context.random), ends: [], isInstalled: false };
  yield* storeAdoption(host, undefined, adoption);
  return adoption;
}

/** Waits until the logs refuse every other writer, and records their ends. */
export function* suspendLogs(host: MirrorHost, adoption: Adoption): Task<Adoption> {
  const known = new Map(adoption.ends);
  const ends = yield* host.map(adoption.logs, function* (log) {
    for (let attempts = 1; ; attempts++) {
      const confirmed = yield* attempt(host.partition(log, { type: 'confirm', barrier: true, mirror: adoption.token }));
      if (!(confirmed instanceof MirrorError)) break;
      if (attempts === CONFIRM_ATTEMPTS || confirmed.fault.code !== 'UNAVAILABLE') throw confirmed;
      yield* host.sleep(CONFIRM_RETRY_MS);
    }
    const { end } = yield* host.partition<'described'>(log, { type: 'describe' });
    return [log, known.get(log) ?? end] as const;
  });
  yield* storeAdoption(host, adoption, { ...adoption, ends });
  return { ...adoption, ends };
}

/** Records the coordinators that the adopted state uses. */
export function* markInUse(host: MirrorHost, logs: readonly PartitionId[]): Task {
  // A coordinator that is in use and does not answer keeps retention from deleting anything.
  const owners = logs.map((log) =>
    (isQueueLog(log) ? queueCoordinatorAddress : schedulerAddress)(host.context.node, log),
  );
  const marks = owners.map(({ name }) => ({ key: name, json: 'true' }));
  yield* host.write(marks, IN_USE_DOCUMENTS);
}

export function* writeMerged(
  { logs, ends, token }: Adoption,
  plan: Plan,
  source: Entries,
  own: Side,
  schedules = source.side,
): Task {
  assert(ends.length === logs.length, 'a state log must be suspended before its state is replaced');
  const schedulers = logs.filter((log) => !isQueueLog(log));
  yield* new QueueMerge(plan, source, new Entries(own, new Map()), logs.filter(isQueueLog), token).install();
  yield* installSchedules(schedules, own, schedulers, token);
}

/** Gives the logs this cluster's own state back, and ends the adoption. */
export function* abandonAdoption(host: MirrorHost, before: Adoption): Task {
  const renewed = { ...before, token: freshUuid(host.context.random) };
  yield* storeAdoption(host, before, renewed);
  const adoption = yield* suspendLogs(host, renewed);
  const [nothing, own] = [Side.source(host, [], undefined, []), yield* Side.own(host, new Map(adoption.ends))];
  const plan = new Plan(host, yield* Survey.of(nothing), yield* Survey.of(own), [], false);
  plan.discard(adoption.discards ?? []);
  yield* writeMerged(adoption, plan, new Entries(nothing, new Map()), own);
  yield* storeAdoption(host, adoption, null);
}
