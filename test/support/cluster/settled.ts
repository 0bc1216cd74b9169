/** Waits for conditions in a real cluster. */
import type { Admin } from '../../../src/client/index.ts';
import { until } from '../until.ts';

/** Resolves once nothing is moving and every replica is in sync. */
export const settled = (admin: Admin) =>
  until(() => admin.describeCluster(), {
    accept: ({ groups, moves }) => moves.length === 0 && groups.every(({ health }) => health === 'healthy'),
  });
