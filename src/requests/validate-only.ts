/** Dry runs of the requests that remove something. */
import type { CallName } from './request.ts';

export interface ValidateOnly {
  /** Checks the rights and the subject as the real request does, but changes nothing and writes no audit entry. */
  readonly validateOnly?: boolean;
}

/** These may be forwarded to a node of 0.5.0, which would ignore `validateOnly` and carry them out. */
const FORWARDED: ReadonlySet<CallName> = new Set([
  'amqp',
  'cancelScheduled',
  'changeCluster',
  'deleteGroup',
  'deleteMqttRetained',
  'plugins',
  'purgeQueue',
  'removeMessages',
  'removeRepeat',
  'resetQueue',
]);

/** Whether the request needs the feature `previews` on all nodes. */
export const isForwardedDryRun = (request: { readonly call: CallName } & ValidateOnly): boolean =>
  request.validateOnly === true && FORWARDED.has(request.call);
