/** The operations on delayed and repeating messages. */
import { type Impact, NO_IMPACT } from '../../model/operations/impact.ts';
import type { Client } from '../client.ts';
import { noting, type Run } from './operation.ts';

export async function cancelScheduled(client: Client, handle: string, { dryRun, limits }: Run): Promise<Impact> {
  await client.admin().scheduled.cancel(handle, { ...limits, dryRun });
  return { ...NO_IMPACT, deleted: 1, notes: ['No consumer of its topic gets it.'] };
}

export async function removeRepeat(client: Client, topic: string, name: string, run: Run): Promise<Impact> {
  await client.admin().repeats.remove(topic, name, { ...run.limits, dryRun: run.dryRun });
  return noting(`The consumers of topic ${topic} get no further ticks. Those that were sent stay.`);
}
