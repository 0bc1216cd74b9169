/** The field `dryRun` of the routes that drop or repeat messages. A DELETE has it in its query, and others in their body. */
import { Type } from '@sinclair/typebox';
import type { Impact } from '../model/operations/impact.ts';

export const DRY_RUN = {
  dryRun: Type.Boolean({ default: false, description: 'Return the impact, and change nothing.' }),
};

/** The part of a response that tells what the request did, or would do. */
export const reporting = (impact: Impact, { dryRun }: { dryRun: boolean }): { impact: Impact; dryRun?: boolean } => ({
  impact,
  ...(dryRun && { dryRun }),
});
