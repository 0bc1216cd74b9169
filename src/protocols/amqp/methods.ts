/** The methods of AMQP 0-9-1 and of RabbitMQ's extensions: class id, method id, and fields in wire order. */
interface Values {
  bit: boolean;
  octet: number;
  short: number;
  long: number;
  longlong: number;
  shortstr: string;
  longstr: Uint8Array;
  /** Validated, but still encoded. */
  table: Uint8Array;
}

export type FieldType = keyof Values;

const TUNE = { channelMax: 'short', frameMax: 'long', heartbeat: 'short' } as const;
const CLOSE = { replyCode: 'short', replyText: 'shortstr', classId: 'short', methodId: 'short' } as const;
const QUEUE = { ticket: 'short', queue: 'shortstr' } as const;
const EXCHANGE = { ticket: 'short', exchange: 'shortstr' } as const;
const ROUTE = { exchange: 'shortstr', routingKey: 'shortstr' } as const;
const OPTIONS = { noWait: 'bit', args: 'table' } as const;

/** The methods that a client may send. */
export const CLIENT_METHODS = {
  'connection.start-ok': [
    10,
    11,
    { clientProperties: 'table', mechanism: 'shortstr', response: 'longstr', locale: 'shortstr' },
  ],
  'connection.tune-ok': [10, 31, TUNE],
  'connection.open': [10, 40, { vhost: 'shortstr', capabilities: 'shortstr', insist: 'bit' }],
  'connection.close': [10, 50, CLOSE],
  'connection.close-ok': [10, 51, {}],
  'connection.update-secret': [10, 70, { secret: 'longstr', reason: 'shortstr' }],
  'channel.open': [20, 10, { outOfBand: 'shortstr' }],
  'channel.flow': [20, 20, { active: 'bit' }],
  'channel.close': [20, 40, CLOSE],
  'channel.close-ok': [20, 41, {}],
  'access.request': [30, 10, { realm: 'shortstr', flags: 'octet' }],
  'exchange.declare': [
    40,
    10,
    { ...EXCHANGE, type: 'shortstr', passive: 'bit', durable: 'bit', autoDelete: 'bit', internal: 'bit', ...OPTIONS },
  ],
  'exchange.delete': [40, 20, { ...EXCHANGE, ifUnused: 'bit', noWait: 'bit' }],
  'exchange.bind': [40, 30, { ticket: 'short', destination: 'shortstr', ...ROUTE, ...OPTIONS }],
  'exchange.unbind': [40, 40, { ticket: 'short', destination: 'shortstr', ...ROUTE, ...OPTIONS }],
  'queue.declare': [
    50,
    10,
    { ...QUEUE, passive: 'bit', durable: 'bit', exclusive: 'bit', autoDelete: 'bit', ...OPTIONS },
  ],
  'queue.bind': [50, 20, { ...QUEUE, ...ROUTE, ...OPTIONS }],
  'queue.purge': [50, 30, { ...QUEUE, noWait: 'bit' }],
  'queue.delete': [50, 40, { ...QUEUE, ifUnused: 'bit', ifEmpty: 'bit', noWait: 'bit' }],
  'queue.unbind': [50, 50, { ...QUEUE, ...ROUTE, args: 'table' }],
  'basic.qos': [60, 10, { prefetchSize: 'long', prefetchCount: 'short', global: 'bit' }],
  'basic.consume': [
    60,
    20,
    { ...QUEUE, consumerTag: 'shortstr', noLocal: 'bit', noAck: 'bit', exclusive: 'bit', ...OPTIONS },
  ],
  'basic.cancel': [60, 30, { consumerTag: 'shortstr', noWait: 'bit' }],
  'basic.cancel-ok': [60, 31, { consumerTag: 'shortstr' }],
  'basic.publish': [60, 40, { ticket: 'short', ...ROUTE, mandatory: 'bit', immediate: 'bit' }],
  'basic.get': [60, 70, { ...QUEUE, noAck: 'bit' }],
  'basic.ack': [60, 80, { deliveryTag: 'longlong', multiple: 'bit' }],
  'basic.reject': [60, 90, { deliveryTag: 'longlong', requeue: 'bit' }],
  'basic.recover-async': [60, 100, { requeue: 'bit' }],
  'basic.recover': [60, 110, { requeue: 'bit' }],
  'basic.nack': [60, 120, { deliveryTag: 'longlong', multiple: 'bit', requeue: 'bit' }],
  'confirm.select': [85, 10, { noWait: 'bit' }],
  'tx.select': [90, 10, {}],
  'tx.commit': [90, 20, {}],
  'tx.rollback': [90, 30, {}],
} as const;

export const METHODS = {
  ...CLIENT_METHODS,
  'connection.start': [
    10,
    10,
    {
      versionMajor: 'octet',
      versionMinor: 'octet',
      serverProperties: 'table',
      mechanisms: 'longstr',
      locales: 'longstr',
    },
  ],
  'connection.tune': [10, 30, TUNE],
  'connection.open-ok': [10, 41, { knownHosts: 'shortstr' }],
  'connection.blocked': [10, 60, { reason: 'shortstr' }],
  'connection.unblocked': [10, 61, {}],
  'connection.update-secret-ok': [10, 71, {}],
  'channel.open-ok': [20, 11, { channelId: 'longstr' }],
  'channel.flow-ok': [20, 21, { active: 'bit' }],
  'access.request-ok': [30, 11, { ticket: 'short' }],
  'exchange.declare-ok': [40, 11, {}],
  'exchange.delete-ok': [40, 21, {}],
  'exchange.bind-ok': [40, 31, {}],
  'exchange.unbind-ok': [40, 51, {}],
  'queue.declare-ok': [50, 11, { queue: 'shortstr', messageCount: 'long', consumerCount: 'long' }],
  'queue.bind-ok': [50, 21, {}],
  'queue.purge-ok': [50, 31, { messageCount: 'long' }],
  'queue.delete-ok': [50, 41, { messageCount: 'long' }],
  'queue.unbind-ok': [50, 51, {}],
  'basic.qos-ok': [60, 11, {}],
  'basic.consume-ok': [60, 21, { consumerTag: 'shortstr' }],
  'basic.return': [60, 50, { replyCode: 'short', replyText: 'shortstr', ...ROUTE }],
  'basic.deliver': [60, 60, { consumerTag: 'shortstr', deliveryTag: 'longlong', redelivered: 'bit', ...ROUTE }],
  'basic.get-ok': [60, 71, { deliveryTag: 'longlong', redelivered: 'bit', ...ROUTE, messageCount: 'long' }],
  'basic.get-empty': [60, 72, { clusterId: 'shortstr' }],
  'basic.recover-ok': [60, 111, {}],
  'confirm.select-ok': [85, 11, {}],
  'tx.select-ok': [90, 11, {}],
  'tx.commit-ok': [90, 21, {}],
  'tx.rollback-ok': [90, 31, {}],
} as const;

export type MethodName = keyof typeof METHODS;

type Fields<Types> = { readonly [Key in keyof Types]: Values[Types[Key] & FieldType] };

export type Method<Name extends MethodName = MethodName> = Name extends unknown
  ? { readonly name: Name } & Fields<(typeof METHODS)[Name][2]>
  : never;
