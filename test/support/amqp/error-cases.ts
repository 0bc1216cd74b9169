/** Mistakes of a client, and how RabbitMQ answers them. `queue` and `exchange` are new, durable and bound. */
import { frame, type Step, table } from '../amqp-wire.ts';

type Case = readonly [expected: string, ...steps: Step[]];

export const contentHeader = (size: bigint): Uint8Array =>
  frame(2, 1, Buffer.from(`003c0000${size.toString(16).padStart(16, '0')}0000`, 'hex'));

export const BARE_PUBLISH: Step = ['basic.publish', { properties: null }];

export function errorCases(queue: string, exchange: string): Record<string, Case> {
  const other = `${queue}.other`;
  const declare = (args: Parameters<typeof table>[0], durable = true): Step => [
    'queue.declare',
    { queue: other, durable, args: table(args) },
  ];
  const consume: Step = ['basic.consume', { queue, consumerTag: 'a' }];
  const stream = declare({ 'x-queue-type': 'stream' });
  return {
    'missing queue': ['channel 404', ['queue.declare', { queue: other, passive: true }]],
    'missing exchange': ['channel 404', ['exchange.declare', { exchange: other, passive: true }]],
    'consume from a missing queue': ['channel 404', ['basic.consume', { queue: other }]],
    'purge a missing queue': ['channel 404', ['queue.purge', { queue: other }]],
    'bind to a missing exchange': ['channel 404', ['queue.bind', { queue, exchange: other }]],
    'publish to a missing exchange': ['channel 404', ['basic.publish', { exchange: other }]],
    'delete missing things': ['ok', ['queue.delete', { queue: other }], ['exchange.delete', { exchange: other }]],
    'unbind a missing binding': ['ok', ['queue.unbind', { queue: other, exchange: other }]],
    'cancel a missing consumer': ['ok', ['basic.cancel', { consumerTag: 'a' }]],
    'empty queue name': ['ok', ['queue.bind', { exchange }], ['basic.get']],
    'reserved queue name': ['channel 403', ['queue.declare', { queue: 'amq.mine' }]],
    'reserved exchange name': ['channel 403', ['exchange.declare', { exchange: 'amq.mine', type: 'topic' }]],
    'declare amq.topic': ['ok', ['exchange.declare', { exchange: 'amq.topic', type: 'topic', durable: true }]],
    'delete amq.topic': ['channel 403', ['exchange.delete', { exchange: 'amq.topic' }]],
    'check the default exchange': ['channel 403', ['exchange.declare', { passive: true }]],
    'bind to the default exchange': ['channel 403', ['queue.bind', { queue }]],
    'internal exchange': [
      'channel 403',
      ['exchange.declare', { exchange: other, type: 'topic', internal: true }],
      ['basic.publish', { exchange: other }],
    ],
    'other durability': ['channel 406', ['queue.declare', { queue }]],
    'other exclusivity': ['channel 405', ['queue.declare', { queue, durable: true, exclusive: true }]],
    'other arguments': ['channel 406', declare({}), declare({ 'x-max-length': 1 })],
    'other unknown arguments': ['ok', declare({}), declare({ color: 'red' })],
    'other exchange type': ['channel 406', ['exchange.declare', { exchange, type: 'topic', durable: true }]],
    'unknown exchange type': ['channel 406', ['exchange.declare', { exchange: other, type: 'odd' }]],
    'negative TTL': ['channel 406', declare({ 'x-message-ttl': -1 })],
    'TTL as text': ['channel 406', declare({ 'x-message-ttl': '1' })],
    'dead-letter key alone': ['channel 406', declare({ 'x-dead-letter-routing-key': 'a' })],
    'dead-letter strategy of a classic queue': ['channel 406', declare({ 'x-dead-letter-strategy': 'at-least-once' })],
    'stream offset of a classic queue': [
      'channel 406',
      ['basic.consume', { queue, args: table({ 'x-stream-offset': 0 }) }],
    ],
    'weight that is no number': [
      'channel 406',
      ['exchange.declare', { exchange: other, type: 'x-consistent-hash' }],
      ['queue.bind', { queue, exchange: other, routingKey: 'a' }],
    ],
    'two things to hash': [
      'channel 406',
      [
        'exchange.declare',
        {
          exchange: other,
          type: 'x-consistent-hash',
          args: table({ 'hash-header': 'a', 'hash-property': 'timestamp' }),
        },
      ],
    ],
    'line ends in names': [
      'ok',
      ['queue.declare', { queue: `${other}\r\n`, durable: true }],
      ['basic.get', { queue: other }],
    ],
    'transient quorum queue': ['channel 406', declare({ 'x-queue-type': 'quorum' }, false)],
    'stream without prefetch': ['channel 406', stream, ['basic.consume']],
    'get from a stream': ['connection 540', stream, ['basic.get']],
    'unknown x-match': ['channel 406', ['queue.bind', { exchange: 'amq.headers', args: table({ 'x-match': 'a' }) }]],
    'exchange in use': ['channel 406', ['exchange.delete', { exchange, ifUnused: true }]],
    'queue in use': ['channel 406', consume, ['queue.delete', { queue, ifUnused: true }]],
    'queue not empty': ['channel 406', ['basic.publish', { exchange }], ['queue.delete', { queue, ifEmpty: true }]],
    'exclusive consumer': ['channel 403', consume, ['basic.consume', { queue, exclusive: true }]],
    'repeated consumer tag': ['connection 530', consume, consume],
    'unknown delivery tag': ['channel 406', ['basic.ack', { deliveryTag: 1, multiple: true }]],
    'foreign user-id': ['channel 406', ['basic.publish', { properties: { 'user-id': 'other' } }]],
    'invalid expiration': ['channel 406', ['basic.publish', { properties: { 'amqp.expiration': 'soon' } }]],
    'CC as text': ['channel 406', ['basic.publish', { properties: { CC: 'a' } }]],
    'no reply consumer': ['channel 406', ['basic.publish', { properties: { 'reply-to': 'amq.rabbitmq.reply-to' } }]],
    'reply consumer with acks': ['channel 406', ['basic.consume', { queue: 'amq.rabbitmq.reply-to' }]],
    'commit without select': ['channel 406', ['tx.commit']],
    'confirms after tx': ['channel 406', ['tx.select'], ['confirm.select']],
    'tx after confirms': ['channel 406', ['confirm.select'], ['tx.select']],
    immediate: ['connection 540', ['basic.publish', { immediate: true }]],
    'prefetch size': ['connection 540', ['basic.qos', { prefetchSize: 1 }]],
    'recover without requeue': ['connection 540', ['basic.recover']],
    'flow off': ['connection 540', ['channel.flow']],
    'second channel.open': ['connection 504', ['channel.open']],
    'channel method on channel 0': ['connection 504', ['basic.qos', { channel: 0 }]],
    'method in place of content': ['connection 505', BARE_PUBLISH],
    'content without a method': ['connection 505', contentHeader(0n)],
    'wrong frame end': ['connection 501', frame(8, 0, Buffer.alloc(0), 0)],
    'unknown frame type': ['connection 501', frame(9, 1, Buffer.alloc(0))],
    'oversized frame': ['connection 501', Buffer.from('0100017fffffff', 'hex')],
  };
}
