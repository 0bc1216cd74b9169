/** The field `dryRun` of the routes that drop or repeat messages. A DELETE has it in its query, and others in their body. */

import { Type } from '@sinclair/typebox';
import type { FastifyReply, FastifyRequest } from 'fastify';
import type { DestructiveOptions } from '../client/operation.ts';
import { type Impact, NO_IMPACT } from '../model/operations/impact.ts';
import { invalid } from './errors.ts';

export const DRY_RUN = {
  dryRun: Type.Boolean({ default: false, description: 'Return the impact, and change nothing.' }),
};

export const SEEN_HEADER = 'callboard-seen';
const FINAL_HEADER = 'callboard-final';

export interface Run {
  /** For the client's destructive method. */
  readonly options: DestructiveOptions;
  /** The part of the response that tells what the request did, or would do. By default, what that method has reported. */
  report(impact?: Impact): { impact: Impact; dryRun?: boolean };
}

/** What a dry run has seen goes out and comes back in a header, like the id of an undo, because many responses have no body. */
export function runOf(request: FastifyRequest, reply: FastifyReply, dryRun: boolean): Run {
  let reported = NO_IMPACT;
  const onImpact = (impact: Impact, seen: string | undefined): void => {
    reported = impact;
    if (seen !== undefined) reply.header(SEEN_HEADER, seen);
  };
  const final = request.headers[FINAL_HEADER] ?? 'false';
  if (final !== 'true' && final !== 'false') throw invalid(FINAL_HEADER, 'must be true or false');
  return {
    options: { dryRun, final: final === 'true', seen: request.headers[SEEN_HEADER]?.toString(), onImpact },
    report: (impact = reported) => ({ impact, ...(dryRun && { dryRun }) }),
  };
}
