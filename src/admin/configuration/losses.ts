/** Says which stored messages a change of settings destroys. */

import type { Arguments } from '../../model/amqp/management.ts';
import { impactUnknown } from '../../model/operations/dependents.ts';
import { type Impact, NO_IMPACT } from '../../model/operations/impact.ts';
import { beyondCount } from '../../model/queues/queue-losses.ts';
import { beyondBytes, type Limit, lowered, olderThan } from '../../model/topics/topic-losses.ts';
import { showTime } from '../../model/units.ts';
import type { DestructiveCallName, RequestOf } from '../../requests/request.ts';
import { nullIfRefused } from '../broker.ts';
import { invalid } from '../errors.ts';
import { FINAL_ELSEWHERE } from './entry.ts';
import type { Cluster, Loss } from './plan.ts';

const dropsHead = ({ overflow = 'drop-head' }: Arguments): boolean => overflow === 'drop-head';
const POLICY_LIMITS: readonly Limit<Arguments>[] = [
  [(one) => one['message-ttl'], olderThan],
  [(one) => dropsHead(one) && one['max-length'], beyondCount],
  [(one) => dropsHead(one) && one['max-length-bytes'], beyondBytes],
  [(one) => one.expires, (ms) => `all messages after ${showTime(ms)} without use`],
];

export const policyLosses = (before: Arguments, after: Arguments): string[] =>
  lowered(POLICY_LIMITS, before, after).map((loss) => `${loss} in the queues that it matches`);

/**
 * @param stored the number of messages now, if it is known.
 * @param asked the losses that the file's own values would cause.
 */
export function lossOf(losses: readonly string[], stored: number | null, asked = losses): Loss {
  if (losses.length === 0) return {};
  const destroys = losses.join(', and ') + (stored === null ? '' : ` (it holds up to ${stored})`);
  return { destroys, ...(stored !== 0 && losses.some((loss) => !asked.includes(loss)) && { byOmission: true }) };
}

/** For a deletion. Null stands for a number that is not known. */
export const unfinished = (count: number | null): Loss => (count === 0 ? {} : { dropsUnfinished: true });

/** Counts offsets, so gaps and open transactions count too. Null if a partition is unavailable. */
export async function storedIn({ session }: Cluster, topic: string): Promise<number | null> {
  const admin = await session.admin();
  const described = await admin.describeTopic(topic).catch(nullIfRefused);
  if (described === null || described.partitions.some((partition) => 'fault' in partition)) return null;
  return described.partitions.reduce((sum, one) => sum + ('end' in one ? one.appended - one.begin : 0), 0);
}

/** A plan does not fail for want of counts. */
export const impactOf = ({ session }: Cluster, request: RequestOf<DestructiveCallName>): Promise<Impact> =>
  session.call({ ...request, validateOnly: true }).then(
    ({ impact = NO_IMPACT }) => impact,
    (error) => {
      if (error.code !== 'UNDO_UNAVAILABLE') return impactUnknown(error);
      throw invalid('name' in request ? `topic ${request.name}:` : 'settings:', error.message + FINAL_ELSEWHERE);
    },
  );
