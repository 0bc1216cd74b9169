/**
 * The workloads of the cluster simulation, besides the partition workload that `callboard/testing` exports. These are
 * the main checks of each:
 *
 * - `partitions` (default): No record is repeated, reordered or lost, except in an unclean recovery without fsync. All
 *   partitions make progress while one node is partly broken.
 * - `queues`: Leases never overlap, acks are final, limits hold, and dead letters and delayed messages arrive once.
 * - `backlogs`: Queues keep their messages and their order when their indexes spill to disk.
 * - `topics`: A deleted topic that is brought back loses and repeats no record, offset, queue entry or delayed message,
 *   also if its name was taken meanwhile.
 * - `retention`: A shortened retention that is taken back loses no record, also on a standby.
 * - `undo-queues`: A purge, clean, reset or deletion of a queue or group that is taken back loses no message and no
 *   offset.
 * - `erasure`: With `eraseWithinMs`, finished messages leave every disk in time, and unfinished ones survive, also
 *   after a crash during a rewrite.
 * - `jobs`: Unfinished jobs have unique ids, and each ends exactly once.
 * - `mqtt`: Sessions, QoS, order, retained messages and wills hold across failovers.
 * - `amqp`: Confirms, transactions, routing, dead letters and exclusivity hold across coordinators.
 * - `rocketmq`: A queue lock has one holder. Retries, half messages and timed messages arrive once and not early. A
 *   group that switches between pulling and popping skips nothing.
 * - `transactions`: Transactions are atomic with their offsets, the last written offset holds, replaced producers are
 *   fenced, and share groups miss nothing.
 * - `logged-commits`: A plugin's state, outputs and offset take effect together, once and in order. A deposed owner
 *   commits nothing, and no reply, group offset or backup is ahead of the records.
 * - `fetches`: A waiting fetch misses no record, and gets none of a later epoch than it named.
 * - `settings`: All nodes end with a live setting's last value.
 * - `apps`: An app at its storage limit is refused until it frees space. A second app is never refused, and neither app
 *   loses a message. A user gets exactly its share of a budget.
 * - `clocks`: Under `clock-skew` and `clock-step`, nothing expires or is due early, and no lease, delay or repeat
 *   stalls.
 * - `full-disks`: While all disks are full, also after a crash, the clients of every protocol consume, purge and
 *   delete.
 * - `backup`: A backup shows one consistent moment, and restored records keep their offsets.
 * - `mirror`: A mirror's copy has the source's committed records at their offsets, and no other records.
 * - `standby`: Backlogs and delayed messages survive interrupted promotions.
 * - `replacement`: Rehearsals, rewinds and reversals lose and skip nothing, even if the other side is lost in the
 *   middle.
 * - `rolling-restart`: On four nodes, planned changes cause no loss, repeat, error or pause of over 1 s.
 */

import { amqp } from '../amqp/workload.ts';
import { apps } from '../apps.ts';
import { backup } from '../backup/workload.ts';
import { clocks } from '../clocks/workload.ts';
import { erasure } from '../erasure/workload.ts';
import { fetches } from '../fetches/workload.ts';
import { fullDisks } from '../full-disks/workload.ts';
import { jobs } from '../jobs/workload.ts';
import { loggedCommits } from '../logged-commits/workload.ts';
import { replacement } from '../mirror/replacement.ts';
import { standby } from '../mirror/standby.ts';
import { mirror } from '../mirror/workload.ts';
import { mqtt } from '../mqtt/workload.ts';
import { backlogs } from '../queues/backlogs.ts';
import { queues } from '../queues/workload.ts';
import { rocketmq } from '../rocketmq/workload.ts';
import { rollingRestart } from '../rolling-restart/workload.ts';
import { settings } from '../settings.ts';
import { transactions } from '../transactions/workload.ts';
import { undoQueues } from '../undo/queues.ts';
import { retention } from '../undo/retention.ts';
import { topics } from '../undo/topics.ts';
import type { ClusterWorkload } from './workload.ts';

export const WORKLOADS: readonly ClusterWorkload[] = [
  queues,
  backlogs,
  jobs,
  erasure,
  retention,
  topics,
  mqtt,
  amqp,
  rocketmq,
  transactions,
  fetches,
  settings,
  apps,
  clocks,
  fullDisks,
  backup,
  mirror,
  standby,
  replacement,
  rollingRestart,
  undoQueues,
  loggedCommits,
];
