/** What a promotion that has not waited for the source means for the copied registry. */
import type { Mirror } from '../../../src/model/mirror/documents.ts';
import type { Task } from '../../messaging/task.ts';
import type { MirrorHost } from '../host.ts';
import { changeRegistry, lastIdOf } from './local.ts';

const SKIPPED_IDS = [1_000, 10_000] as const;

/**
 * The source may have issued ids that were never copied, and producers keep them in their caches. This cluster must not
 * give them to other schemas. The number is random, because the other site cannot see it, and may have to skip too.
 */
export function* skipSchemaIds(host: MirrorHost, mirror: Mirror): Task {
  if (mirror.schemasUrl === null) return;
  const [least, most] = SKIPPED_IDS;
  const skipped = least + host.context.random.below(most - least);
  yield* changeRegistry(host, () => ({ writes: [], lastId: lastIdOf(host) + skipped }));
}
