/** The steps of every destructive call. */
import type { DestructiveCallName, RequestOf } from '../../../src/requests/request.ts';
import { handlerOf } from '../request-context.ts';
import { ADMINISTRATION } from './administration.ts';
import { ARCHIVES } from './archives.ts';
import { GROUPS } from './groups.ts';
import { PROTOCOLS } from './protocols.ts';
import { QUEUES } from './queues.ts';
import { type Destruction, destroy } from './sequence.ts';
import { TOPICS } from './topics.ts';

const DESTRUCTIONS: { readonly [Call in DestructiveCallName]: Destruction<Call> } = {
  ...ADMINISTRATION,
  ...ARCHIVES,
  ...GROUPS,
  ...PROTOCOLS,
  ...QUEUES,
  ...TOPICS,
};

export const destructiveCall = handlerOf((context, request: RequestOf<DestructiveCallName>) =>
  destroy(context, request, DESTRUCTIONS[request.call] as Destruction<DestructiveCallName>),
);
