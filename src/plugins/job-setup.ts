/** Lets a connector create a job queue. The node's main thread does it with a client, so that it is set up like any other. */
import type { Address, Message } from '../../runtime/actor.ts';
import type { Client } from '../client/client.ts';
import type { CallboardError } from '../client/errors.ts';
import { fault, isFaultCode } from '../model/faults.ts';
import type { NodeId } from '../model/ids.ts';

export interface JobSetup {
  readonly type: 'setUpJobs';
  readonly name: string;
}

/** No actor has this address. */
export const JOB_SETUP: Address<JobSetup> = { node: 0 as NodeId, name: 'job-setup', incarnation: 0 };

const TIMEOUT_MS = 10_000;

export async function setUpJobs(connect: () => Promise<Client>, { name }: JobSetup): Promise<Message> {
  try {
    await using client = await connect();
    await client.jobs(name).counts({ timeoutMs: TIMEOUT_MS });
    return { type: 'jobsSetUp' };
  } catch (error) {
    const { code, message } = error as CallboardError;
    const other = code === 'INVALID_OPTION' ? 'INVALID_SETTING' : 'UNAVAILABLE';
    return { type: 'refused', fault: fault(isFaultCode(code) ? code : other, message) } as Message;
  }
}
