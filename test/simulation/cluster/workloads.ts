/** The workloads of the cluster simulation, besides the partition workload that `callboard/testing` exports. */

import { amqp } from '../amqp/workload.ts';
import { apps } from '../apps.ts';
import { backup } from '../backup/workload.ts';
import { clocks } from '../clocks/workload.ts';
import { erasure } from '../erasure/workload.ts';
import { fetches } from '../fetches/workload.ts';
import { fullDisks } from '../full-disks/workload.ts';
import { jobs } from '../jobs/workload.ts';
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
];
