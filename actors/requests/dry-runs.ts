/** Keeps dry runs away from nodes of an earlier release. */
import type { CallName } from '../../src/requests/request.ts';
import type { ValidateOnly } from '../../src/requests/validate-only.ts';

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
