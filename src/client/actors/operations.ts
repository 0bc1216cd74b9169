/** The operations that set, delete and migrate keyed actors, and that skip their messages. */
import { isDeepStrictEqual } from 'node:util';
import { type ActorChange, type ActorChanged, NOTHING_TO_SKIP } from '../../model/components/actor-requests.ts';
import type { ActorSnapshot } from '../../model/components/keyed-actors.ts';
import { type Impact, noting } from '../../model/operations/impact.ts';
import { messagesText } from '../../model/operations/impact-text.ts';
import type { Client } from '../client.ts';
import { CallboardError } from '../errors.ts';
import type { DryRunOptions } from '../network/call.ts';
import { limitsOf, tryRead } from '../operation.ts';
import { type ActorUpdate, changeOf, checkKey } from './actors.ts';
import type { ActorMigration } from './migration.ts';

export interface ActorAddress {
  readonly plugin: string;
  readonly key: string;
}

export interface ActorOutcome extends ActorChanged {
  /** What the actor had committed just before. Absent if it had nothing, or if the caller may not read it. */
  readonly previous?: ActorSnapshot;
  readonly impact: Impact;
}

export const NO_WAY_BACK = 'Once a state of the new version is stored, code with a lower version is refused.';

/** A dry run cannot ask the plugin, so it reports on the committed state, if the caller may read that. */
async function change(
  client: Client,
  { plugin, key }: ActorAddress,
  action: ActorChange['op'],
  run: DryRunOptions,
  apply: () => Promise<ActorChanged>,
): Promise<ActorChanged & { previous?: ActorSnapshot; notes: string[] }> {
  const actors = client.actors(plugin);
  checkKey(key);
  if (run.dryRun)
    await client.call({ call: 'checkActors', name: plugin, action, key, validateOnly: true }, limitsOf(run));
  const read = await tryRead(run, (limits) => actors.state(key, limits));
  const previous = read instanceof CallboardError ? undefined : read;
  const notes = read instanceof CallboardError ? [`The actor's state could not be read: ${read.message}.`] : [];
  const changed = run.dryRun
    ? { existed: (previous?.version ?? 0) > 0, waiting: previous?.waiting ?? 0 }
    : await apply();
  const isKnownAbsent = !changed.existed && !(run.dryRun && notes.length > 0);
  if (isKnownAbsent && action !== 'skip') notes.push(`The actor ${run.dryRun ? 'has' : 'had'} no state.`);
  return { ...changed, ...(previous && { previous }), notes };
}

export async function setActor(
  client: Client,
  actor: ActorAddress,
  update: ActorUpdate,
  run: DryRunOptions,
): Promise<ActorOutcome> {
  changeOf(update);
  const { notes, ...outcome } = await change(client, actor, 'set', run, () =>
    client.actors(actor.plugin).set(actor.key, update, limitsOf(run)),
  );
  const { previous, waiting } = outcome;
  if (run.dryRun && previous && update.ifState !== undefined && !isDeepStrictEqual(previous.state, update.ifState))
    notes.push('The state differs from the expected one, so the change would be refused.');
  if (waiting > 0) notes.push(`The actor then handles ${messagesText(waiting)} that had to wait.`);
  return { ...outcome, impact: noting(...notes) };
}

export async function deleteActor(client: Client, actor: ActorAddress, run: DryRunOptions): Promise<ActorOutcome> {
  const { notes, ...outcome } = await change(client, actor, 'delete', run, () =>
    client.actors(actor.plugin).delete(actor.key, limitsOf(run)),
  );
  if (outcome.waiting > 0)
    notes.push(`A new actor with the initial state then handles ${messagesText(outcome.waiting)} that had to wait.`);
  return { ...outcome, impact: noting(...notes) };
}

export async function skipMessage(client: Client, actor: ActorAddress, run: DryRunOptions): Promise<ActorOutcome> {
  const { notes, ...outcome } = await change(client, actor, 'skip', run, () =>
    client.actors(actor.plugin).skip(actor.key, limitsOf(run)),
  );
  const retry = outcome.previous?.retry;
  if (run.dryRun && retry === undefined && notes.length === 0)
    throw new CallboardError('INVALID_REQUEST', NOTHING_TO_SKIP);
  if (retry !== undefined) notes.push(`It has failed with: ${retry.error}`);
  const later = outcome.waiting - Number(run.dryRun === true);
  if (later > 0) notes.push(`The actor then handles ${messagesText(later)} that had to wait.`);
  return { ...outcome, impact: noting(...notes, 'A redrive of the dead letter puts it behind those that came later.') };
}

export async function migrateActor(client: Client, actor: ActorAddress, run: DryRunOptions): Promise<ActorOutcome> {
  const { notes, ...outcome } = await change(client, actor, 'migrate', run, () =>
    client.actors(actor.plugin).migrate(actor.key, limitsOf(run)),
  );
  return { ...outcome, impact: noting(...notes, NO_WAY_BACK) };
}

export async function migrateAllActors(
  client: Client,
  plugin: string,
  { stopAfterMs, ...run }: DryRunOptions & { readonly stopAfterMs?: number },
): Promise<ActorMigration & { readonly impact: Impact }> {
  const actors = client.actors(plugin);
  const [impact, limits] = [noting(NO_WAY_BACK), limitsOf(run)];
  if (!run.dryRun) return { ...(await actors.migrateAll({ ...limits, stopAfterMs })), impact };
  await client.call({ call: 'checkActors', name: plugin, action: 'migrate', validateOnly: true }, limits);
  // A migration needs the right to read the state too.
  await actors.list({ ...limits, limit: 1, stopAfterMs: 1 });
  return { migrated: 0, failures: [], complete: true, impact };
}
