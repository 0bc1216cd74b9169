/** The job workload: a job queue, and cancellations far ahead in a partition queue. */
import type { ClusterWorkload } from '../cluster/workload.ts';
import { Broker } from '../queues/broker.ts';
import { holeWorkload } from './holes.ts';
import { createJobQueue, jobWorkload } from './jobs.ts';

export const jobs: ClusterWorkload = {
  name: 'jobs',
  actors: /^(queue-coordinator|scheduler|lookup)\//,
  crashPoints: { moveQueued: 0.005, moveFinished: 0.01, scheduled: 0.03, rescheduled: 0.05, cancelled: 0.2 },
  marks: [
    'jobs: completed',
    'jobs: failed',
    'jobs: cancelled while delayed',
    'jobs: cancelled in the queue',
    'jobs: cancelled after a lease',
    'jobs: retried now',
    'jobs: duplicate refused',
    'jobs: id used again',
    'jobs: add repeated',
    'jobs: hole',
  ],
  *start(run) {
    const broker = new Broker(run);
    return {
      jobs: jobWorkload(broker, yield* createJobQueue(broker)),
      holes: holeWorkload(broker, yield* broker.createTopic('plain')),
    };
  },
};
