/** The calls that administer MQTT sessions and retained messages, on whichever nodes they are. */
import {
  MQTT_PAGE_MAX,
  type RetainedPage,
  type RetainedReport,
  SESSION_SORTS,
  SESSION_STATES,
  type SessionDetails,
  type SessionPage,
  type SessionReport,
  type SessionSelection,
} from '../../model/mqtt/reports.ts';
import { call, destructiveCall, type RepliesOf, type RequestsOf } from '../call.ts';
import { loginOnly } from '../needs.ts';
import { many } from '../shapes/common.ts';
import { sumOf } from '../shapes/messages.ts';
import {
  amount,
  anyString,
  flag,
  integer,
  natural,
  nullable,
  oneOf,
  optional,
  type Shape,
  struct,
} from '../shapes/shape.ts';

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

/** The handler limits each call to the caller's part. */
export const mqttCalls = {
  mqttSessions: call({
    kind: 120,
    effect: 'read',
    needs: loginOnly,
    request: struct<SessionSelection>({
      state: oneOf(...SESSION_STATES),
      search: name,
      after: name,
      sort: optional(oneOf(...SESSION_SORTS)),
      afterQueued: optional(natural()),
      limit,
    }),
    reply: struct<SessionPage>({ total: natural(), items: many(struct<SessionReport>(session)) }),
  }),
  mqttSession: call({
    kind: 121,
    effect: 'read',
    needs: loginOnly,
    request: { clientId: name },
    reply: { session: nullable(struct<SessionDetails>({ ...session, filters })) },
  }),
  /** Disconnects the client, and discards its subscriptions and undelivered messages. */
  deleteMqttSession: destructiveCall({
    kind: 122,
    effect: 'destroy',
    needs: loginOnly,
    audited: (r) => ({ subject: ['mqttClient', r.clientId] }),
    request: { clientId: name },
    reply: { found: flag },
  }),
  /** `after` is the last name of the previous page. */
  mqttRetained: call({
    kind: 123,
    effect: 'read',
    needs: loginOnly,
    rechecked: true,
    fetches: ({ items }) => sumOf(items, ({ payload }) => payload?.length ?? 0),
    request: { filter: name, after: name, limit },
    reply: struct<RetainedPage>({ total: natural(), items: many(retained) }),
  }),
  /** Subscribers are not told. Repeat the request while the reply has `more`. A dry run counts all at once. */
  deleteMqttRetained: destructiveCall({
    kind: 124,
    effect: 'destroy',
    needs: loginOnly,
    audited: (r) => ({ subject: ['mqtt', r.filter] }),
    request: { filter: name },
    reply: { deleted: natural(), more: flag },
  }),
};

export type MqttRequest = RequestsOf<typeof mqttCalls>;
export type MqttReply = RepliesOf<typeof mqttCalls>;
