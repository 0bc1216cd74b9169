/** PushTelemetry: there are no subscriptions, so every push is rejected without being decompressed. */
import { pushTelemetry } from '../calls/push-telemetry.ts';
import { NO_UUID } from '../codec/reader.ts';
import { errors } from '../faults.ts';
import { immediateService } from '../service.ts';

/** Maximum size of one push, as sent. */
export const TELEMETRY_BYTES_MAX = 1_048_576;

export const servePushTelemetry = immediateService(pushTelemetry, ({ clientInstanceId, metrics }) => {
  if (clientInstanceId === NO_UUID) return { errorCode: errors.INVALID_REQUEST };
  if (metrics.length > TELEMETRY_BYTES_MAX) return { errorCode: errors.TELEMETRY_TOO_LARGE };
  return { errorCode: errors.UNKNOWN_SUBSCRIPTION_ID };
});
