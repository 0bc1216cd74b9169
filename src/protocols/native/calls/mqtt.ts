/** The calls that administer MQTT sessions and retained messages. */
import {
  MQTT_PAGE_MAX,
  type RetainedReport,
  SESSION_SORTS,
  SESSION_STATES,
  type SessionDetails,
  type SessionReport,
} from '../../../model/mqtt/reports.ts';
import { define } from '../call.ts';
import { many } from '../common-shapes.ts';
import { amount, anyString, flag, integer, natural, nullable, oneOf, optional, type Shape, struct } from '../shape.ts';

const NAME_CHARS_MAX = 65_535;

/** Earlier releases admitted control characters, and such a name must still be deletable. */
const name: Shape<string> = {
  read: (value, context) =>
    typeof value === 'string' && value.length <= NAME_CHARS_MAX
      ? value
      : context.refuse(`not a string of at most ${NAME_CHARS_MAX} characters`),
};
const limit = integer(1, MQTT_PAGE_MAX);

const session = {
  clientId: anyString,
  user: optional(anyString),
  persistent: flag,
  subscriptions: natural(),
  queued: natural(),
  inflight: natural(),
  expiresAt: nullable(amount),
  connection: nullable(
    struct<NonNullable<SessionReport['connection']>>({
      node: natural(),
      address: anyString,
      user: anyString,
      version: anyString,
      connectedAt: amount,
    }),
  ),
  slow: nullable(struct<NonNullable<SessionReport['slow']>>({ topic: anyString, latencyMs: amount })),
};
const filters = many(struct<SessionDetails['filters'][number]>({ filter: anyString, qos: natural() }));
const retained = struct<RetainedReport>({
  name: anyString,
  qos: natural(),
  expiresAt: nullable(amount),
  timestamp: nullable(amount),
  bytes: nullable(natural()),
  payload: nullable(anyString),
});

export const mqttCalls = {
  mqttSessions: define(
    'mqttSessions',
    120,
    {
      state: oneOf(...SESSION_STATES),
      search: name,
      after: name,
      sort: optional(oneOf(...SESSION_SORTS)),
      afterQueued: optional(natural()),
      limit,
    },
    { total: natural(), items: many(struct<SessionReport>(session)) },
  ),
  mqttSession: define(
    'mqttSession',
    121,
    { clientId: name },
    { session: nullable(struct<SessionDetails>({ ...session, filters })) },
  ),
  deleteMqttSession: define(
    'deleteMqttSession',
    122,
    { clientId: name, validateOnly: optional(flag) },
    { found: flag },
  ),
  mqttRetained: define(
    'mqttRetained',
    123,
    { filter: name, after: name, limit },
    { total: natural(), items: many(retained) },
  ),
  deleteMqttRetained: define(
    'deleteMqttRetained',
    124,
    { filter: name, validateOnly: optional(flag) },
    { deleted: natural(), more: flag },
  ),
};
