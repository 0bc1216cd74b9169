/** Has every actor with an old state store it in the shape of the running code. */
import { toError } from '../errors.ts';
import { type ActorQuery, type ListedActor, listPartition } from './list.ts';
import type { StateTopic } from './state-topic.ts';

export interface ActorMigration {
  /** How many actors have got a newer version. */
  readonly migrated: number;
  /** The actors that keep their old state, for example because `migrate` threw. */
  readonly failures: readonly { readonly key: string; readonly error: string }[];
  /** If false, the migration has stopped after 100 failures or at `stopAfterMs`, or has met a move to more partitions. Another one continues it. */
  readonly complete: boolean;
}

export interface MigrationTools extends Pick<ActorQuery, 'now' | 'mustStop'> {
  migrate(key: string): Promise<unknown>;
  /** The version of an actor's committed state, or 0. */
  versionOf(key: string): Promise<number>;
}

const FAILURES_MAX = 100;
const KEYS_PER_READING = 10_000;
/** The changes that are sent at once, so that they share transactions. */
const CHANGES_AT_ONCE = 200;

/** Clients are not told the version of the code, so the first actor that migrates reveals it. */
export async function migrateAll(topic: StateTopic, tools: MigrationTools): Promise<ActorMigration> {
  const failures: ActorMigration['failures'][number][] = [];
  let migrated = 0;
  let target: number | undefined;
  const isOld = ({ version }: ListedActor): boolean => version > 0 && (target === undefined || version < target);
  const mustStop = (): boolean => failures.length >= FAILURES_MAX || tools.mustStop();

  async function migrate({ key, version }: ListedActor): Promise<void> {
    try {
      await tools.migrate(key);
    } catch (error) {
      if (toError(error).code !== 'RESPONDER_FAILED') throw error;
      if (failures.length < FAILURES_MAX) failures.push({ key, error: toError(error).message });
      return;
    }
    target ??= (await tools.versionOf(key)) || undefined;
    if (target !== undefined && version < target) migrated++;
  }

  for await (const partition of topic.partitions())
    for (let after: string | undefined = ''; after !== undefined; ) {
      const query: ActorQuery = {
        prefix: '',
        after,
        limit: KEYS_PER_READING,
        now: tools.now,
        matches: isOld,
        mustStop,
      };
      const { items, complete } = await listPartition(topic, partition, query);
      if (!complete) return { migrated, failures, complete };
      for (let at = 0; at < items.length; ) {
        if (mustStop()) return { migrated, failures, complete: false };
        const some = items.slice(at, at + (target === undefined ? 1 : CHANGES_AT_ONCE));
        at += some.length;
        await Promise.all(some.filter(isOld).map(migrate));
      }
      after = items.length > KEYS_PER_READING ? items.at(-1)?.key : undefined;
    }
  return { migrated, failures, complete: failures.length < FAILURES_MAX };
}
