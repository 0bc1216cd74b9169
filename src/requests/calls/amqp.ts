/** The call that manages AMQP virtual hosts. Its parts are JSON text, because arguments and properties are free-form. */

import { isRecord } from '../../base/json.ts';
import {
  type AmqpChange,
  type Arguments,
  CHANGES_MAX,
  GET_MODES,
  type ManagementAction,
  POLICY_TARGETS,
  QUEUE_TYPES,
  REPORT_KINDS,
  REPORT_ROWS_MAX,
  type VhostRecord,
} from '../../model/amqp/management.ts';
import { byAction, destructiveCall, type Subject } from '../call.ts';
import { onCluster } from '../needs.ts';
import { anyString, flag, integer, list, natural, nullable, oneOf, type Shape, struct, text } from '../shapes/shape.ts';

const GOT_MESSAGES_MAX = 1_000;

/** `vhosts` and `write` read and change the metadata documents. The others are those of `ManagementAction`. */
export const AMQP_ACTIONS = ['vhosts', 'write', 'report', 'change', 'publish', 'get', 'clear'] as const;

const isForAdministrator = ({ action }: { readonly action: string }): boolean =>
  action === 'write' || action === 'clear';

/** The key of a document is like `vhost/shop` or `user/ann`. */
function subjectOfKey(key: string): Subject {
  const [type = '', ...name] = key.split('/');
  return [type, name.join('/')];
}

export const amqpCalls = {
  /** Only a `change` that purges or deletes queues and exchanges has a dry run. */
  amqp: destructiveCall({
    kind: 125,
    effect: byAction({
      vhosts: 'read',
      write: 'change',
      report: 'read',
      change: 'destroy',
      publish: 'change',
      get: 'change',
      clear: 'destroy',
    }),
    needsMetadata: true,
    // The coordinator checks and audits the other actions for each queue and exchange.
    needs: (r) => (isForAdministrator(r) ? onCluster('alter')() : []),
    audit: isForAdministrator,
    audited: ({ action, name, json }) =>
      action === 'clear'
        ? { subject: ['vhost', name] }
        : { subject: subjectOfKey(name), action: json === 'null' ? 'remove' : action },
    // The payload is in base64.
    produces: ({ action, json }) => (action === 'publish' ? Math.ceil(0.75 * json.length) : 0),
    fetches: ({ json }) => json.length,
    request: {
      action: oneOf(...AMQP_ACTIONS),
      /** For `write`, the key of the document. */
      name: text(0, 1_000),
      json: anyString,
    },
    reply: { json: anyString },
  }),
};

// ---- the shapes of the JSON, which the handler checks after the rights

const table: Shape<Arguments> = {
  read: (value, context) => (isRecord(value) ? (value as Arguments) : context.refuse('not an object')),
};

/** Chooses the fields by the value of one of them. */
function tagged<T>(
  tag: string,
  variants: Readonly<Record<string, Readonly<Record<string, Shape<unknown>>>>>,
): Shape<T> {
  const shapes = new Map(
    Object.entries(variants).map(([name, fields]) => [
      name,
      struct<Record<string, unknown>>({ ...fields, [tag]: anyString } as never),
    ]),
  );
  return {
    read(value, context) {
      const shape = shapes.get(String((value as Record<string, unknown> | null)?.[tag]));
      return shape
        ? (shape.read(value, context) as T | undefined)
        : context.refuse(`${tag} must be one of ${[...shapes.keys()].join(', ')}`);
    },
  };
}

const declared = { name: anyString, durable: flag, autoDelete: flag, arguments: table };
const removal = { name: anyString, ifUnused: flag, ifEmpty: flag };
const ends = { source: anyString, destinationType: oneOf('queue', 'exchange'), destination: anyString };

const change = tagged<AmqpChange>('change', {
  queue: declared,
  exchange: { ...declared, type: anyString, internal: flag },
  deleteQueue: removal,
  deleteExchange: removal,
  purge: removal,
  bind: { ...ends, routingKey: anyString, arguments: table },
  unbind: { ...ends, key: anyString },
  policy: {
    name: anyString,
    operator: flag,
    pattern: anyString,
    applyTo: oneOf(...POLICY_TARGETS),
    priority: integer(-32_768, 32_767),
    definition: table,
  },
  deletePolicy: { name: anyString, operator: flag },
});

export const managementAction = tagged<ManagementAction>('action', {
  report: { kind: oneOf(...REPORT_KINDS), names: nullable(list(anyString, REPORT_ROWS_MAX)), offset: natural() },
  change: { changes: list(change, CHANGES_MAX) },
  publish: { exchange: anyString, routingKey: anyString, properties: table, payload: anyString },
  get: { queue: anyString, count: integer(1, GOT_MESSAGES_MAX), mode: oneOf(...GET_MODES), truncate: natural() },
  clear: {},
});

export const vhostRecord = struct<VhostRecord>({
  description: anyString,
  tags: list(anyString, 100),
  defaultQueueType: oneOf(...QUEUE_TYPES),
  deleting: flag,
});
