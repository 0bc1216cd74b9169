/** GetTelemetrySubscriptions: requests no metrics, but assigns an instance id to a client that has none. */

import { getTelemetrySubscriptions } from '../calls/get-telemetry-subscriptions.ts';
import { NO_UUID } from '../codec/reader.ts';
import { errorOf, errors } from '../faults.ts';
import { ask } from '../handler-steps.ts';
import { service } from '../service.ts';
import { TELEMETRY_BYTES_MAX } from './push-telemetry.ts';

/** How long the client waits before checking its subscription again. */
const ASK_AGAIN_MS = 300_000;
const NO_SUBSCRIPTION = 0;

export const serveGetTelemetrySubscriptions = service(getTelemetrySubscriptions, function* ({ clientInstanceId }) {
  const none = {
    errorCode: errors.NONE,
    clientInstanceId,
    subscriptionId: NO_SUBSCRIPTION,
    acceptedCompressionTypes: [],
    pushIntervalMs: ASK_AGAIN_MS,
    telemetryMaxBytes: TELEMETRY_BYTES_MAX,
    deltaTemporality: true,
    requestedMetrics: [],
  };
  if (clientInstanceId !== NO_UUID) return none;
  const fresh = yield* ask<'freshId'>({ call: 'freshId' });
  if (!fresh.ok) return { ...none, errorCode: errorOf(fresh.fault.code) };
  return { ...none, clientInstanceId: fresh.value.id.replaceAll('-', '') };
});
