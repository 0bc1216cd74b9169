/** The request and response of the actor that keeps share sessions. */
import type { Address } from '../../runtime/actor.ts';
import type { Allowance } from '../../src/model/access/access.ts';
import type { SessionOutcome, SessionStep } from '../../src/model/groups/share-group.ts';

export interface ShareSessionRequest {
  readonly type: 'shareSession';
  readonly request: number;
  readonly step: SessionStep;
  /** The user against whose share of connection memory the session counts. */
  readonly allowance?: Allowance | undefined;
}

export interface ShareSessionResponse {
  readonly type: 'shareSessionStepped';
  readonly request: number;
  readonly outcome: SessionOutcome;
}

export const shareSessionsAddress = (node: Address['node'], key: number): Address<ShareSessionRequest> => ({
  node,
  name: `share-sessions/${key}`,
  incarnation: 0,
});
