/** Generators for the requests and replies of the access, MQTT and AMQP calls. */

import fc from 'fast-check';
import {
  ACTIONS,
  RESOURCE_TYPES,
  SASL_MECHANISMS,
  SCRAM_MECHANISMS,
  TOPIC_MODES,
} from '../../../../src/model/access/access.ts';
import { DELEGATION_TYPES } from '../../../../src/model/access/delegations.ts';
import { LIVENESS } from '../../../../src/model/metadata/live-settings.ts';
import { SESSION_SORTS, SESSION_STATES } from '../../../../src/model/mqtt/reports.ts';
import { AMQP_ACTIONS } from '../../../../src/requests/calls/amqp.ts';

type Model<T> = { [K in keyof T]: fc.Arbitrary<T[K]> };
const record = <T>(model: Model<T>) => fc.record(model).map((value) => ({ ...value }) as T);
const message = <C extends string, T>(call: C, model: Model<T>) => record(model).map((fields) => ({ call, ...fields }));
const few = <T>(item: fc.Arbitrary<T>) => fc.array(item, { maxLength: 3 });

const name = fc.stringMatching(/^[a-z]{1,12}$/);
const flag = fc.boolean();
const mode = fc.constantFrom(...TOPIC_MODES);
const rules = few(
  record({
    effect: fc.constantFrom('allow', 'deny'),
    user: name,
    address: fc.ipV4(),
    action: fc.constantFrom(...ACTIONS),
    type: fc.constantFrom(...RESOURCE_TYPES),
    name,
    prefix: flag,
  }),
);
const ban = record({ type: fc.constantFrom('address', 'user'), name, until: fc.nat() });
const mechanisms = few(record({ mechanism: fc.constantFrom(...SCRAM_MECHANISMS), iterations: fc.nat() }));

const [count, maybe, limit] = [fc.nat(), fc.option(fc.nat()), fc.integer({ min: 1, max: 500 })];
const session = {
  clientId: name,
  user: name,
  persistent: flag,
  subscriptions: count,
  queued: count,
  inflight: count,
  expiresAt: maybe,
  connection: fc.option(record({ node: count, address: name, user: name, version: name, connectedAt: count })),
  slow: fc.option(record({ topic: name, latencyMs: count })),
};

export const accessRequests = {
  authenticate: message('authenticate', { mechanism: fc.constantFrom(...SASL_MECHANISMS), message: fc.string() }),
  users: message('users', {}),
  alterUser: message('alterUser', { name, create: flag, password: name, signingKey: name, admin: flag }),
  deleteUser: message('deleteUser', { name }),
  acls: message('acls', {}),
  alterAcls: message('alterAcls', { add: rules, remove: rules }),
  bans: message('bans', {}),
  alterBan: message('alterBan', { ban }),
  topicAccess: message('topicAccess', { name, mode }),
  auditLog: message('auditLog', { limit: fc.integer({ min: 1, max: 1_000 }), search: name }),
  mqttSessions: message('mqttSessions', {
    state: fc.constantFrom(...SESSION_STATES),
    search: name,
    after: name,
    sort: fc.constantFrom(...SESSION_SORTS),
    afterQueued: count,
    limit,
  }),
  mqttSession: message('mqttSession', { clientId: name }),
  deleteMqttSession: message('deleteMqttSession', { clientId: name }),
  mqttRetained: message('mqttRetained', { filter: name, after: name, limit }),
  deleteMqttRetained: message('deleteMqttRetained', { filter: name }),
  settings: message('settings', {}),
  alterSettings: message('alterSettings', {
    changes: few(record({ key: name, value: fc.option(name) })),
    validateOnly: flag,
  }),
  amqp: message('amqp', { action: fc.constantFrom(...AMQP_ACTIONS), name, json: fc.json() }),
  delegations: message('delegations', {
    type: fc.constantFrom(...DELEGATION_TYPES),
    name,
    assign: name,
    endUser: name,
  }),
};

export const accessReplies = {
  authenticate: message('authenticate', { message: fc.string(), user: name, lifetimeMs: fc.nat() }),
  users: message('users', { users: few(record({ name, admin: flag, hasSigningKey: flag, mechanisms })) }),
  alterUser: message('alterUser', {}),
  deleteUser: message('deleteUser', {}),
  acls: message('acls', { rules }),
  alterAcls: message('alterAcls', { removed: fc.nat() }),
  bans: message('bans', { bans: few(ban) }),
  alterBan: message('alterBan', {}),
  topicAccess: message('topicAccess', { mode, producers: few(name), consumers: few(name) }),
  auditLog: message('auditLog', {
    entries: few(record({ time: name, user: name, address: name, operation: name, resource: name, error: name })),
  }),
  amqp: message('amqp', { json: fc.json() }),
  mqttSessions: message('mqttSessions', { total: count, items: few(record(session)) }),
  mqttSession: message('mqttSession', {
    session: fc.option(record({ ...session, filters: few(record({ filter: name, qos: count })) })),
  }),
  deleteMqttSession: message('deleteMqttSession', { found: flag }),
  mqttRetained: message('mqttRetained', {
    total: count,
    items: few(
      record({ name, qos: count, expiresAt: maybe, timestamp: maybe, bytes: maybe, payload: fc.option(name) }),
    ),
  }),
  deleteMqttRetained: message('deleteMqttRetained', { deleted: count, more: flag }),
  settings: message('settings', {
    settings: few(
      record({
        key: name,
        json: name,
        text: name,
        from: fc.constantFrom('cluster', 'node'),
        applies: fc.constantFrom(...LIVENESS),
      }),
    ),
  }),
  alterSettings: message('alterSettings', {}),
  delegations: message('delegations', {
    items: few(record({ type: fc.constantFrom(...DELEGATION_TYPES), name, user: name, refusal: name })),
    more: flag,
  }),
};
