/** The routes of queues. */
import { isUtf8 } from 'node:buffer';
import type { GotMessage } from '../../../model/amqp/management.ts';
import { amqpConnections } from '../../amqp-connections.ts';
import { missing } from '../errors.ts';
import { queueOf } from '../fields.ts';
import { consumerViews } from './connections.ts';
import { listByName, withColumns } from './lists.ts';
import { created, type Router } from './router.ts';
import { queueView } from './views.ts';

const ACK_MODES = {
  ack_requeue_true: 'release',
  reject_requeue_true: 'release',
  ack_requeue_false: 'ack',
  reject_requeue_false: 'reject',
} as const;

function messageView(message: GotMessage, prefersText: boolean) {
  const bytes = Buffer.from(message.payload, 'base64');
  const isText = prefersText && isUtf8(bytes);
  return {
    payload_bytes: message.bytes,
    redelivered: message.redelivered,
    exchange: message.exchange,
    routing_key: message.routingKey,
    message_count: message.messageCount,
    properties: message.properties,
    payload: isText ? bytes.toString() : message.payload,
    payload_encoding: isText ? 'string' : 'base64',
  };
}

export function queueRoutes(router: Router): void {
  router.get(['/queues', '/queues/detailed', '/queues/:vhost'], 'delegated', (call) =>
    listByName(call, 'queues', queueView),
  );

  router.get(
    '/queues/:vhost/:name',
    'delegated',
    async ({ management, broker, session, query, params: { vhost, name } }) => {
      const row = await management.row(vhost, 'queues', name);
      const connections = row.consumers === 0 ? [] : await amqpConnections(broker, session, vhost);
      const details = await consumerViews(management, connections, ({ queue }) => queue.name === name);
      return withColumns({ ...queueView(vhost, row), consumer_details: details }, query);
    },
  );

  router.put('/queues/:vhost/:name', 'delegated', async (call) => {
    const { vhost, name } = call.params;
    return created(call, (await call.management.change(vhost, queueOf(name, call.body))).existed);
  });

  router.delete('/queues/:vhost/:name', 'delegated', async ({ management, query, params: { vhost, name } }) => {
    const conditions = { ifEmpty: query.flag('if-empty', false), ifUnused: query.flag('if-unused', false) };
    const { existed } = await management.change(vhost, { change: 'deleteQueue', name, ...conditions });
    if (!existed) throw missing(`queue '${name}' in vhost '${vhost}'`);
  });

  router.delete('/queues/:vhost/:name/contents', 'delegated', async ({ management, params: { vhost, name } }) => {
    await management.change(vhost, { change: 'purge', name, ifEmpty: false, ifUnused: false });
  });

  router.post('/queues/:vhost/:name/get', 'delegated', async ({ management, body, params: { vhost, name } }) => {
    const prefersText = body.choice('encoding', ['auto', 'base64'], 'auto') === 'auto';
    const messages = await management.get(vhost, {
      queue: name,
      count: body.integer('count', 1, 1_000, 1),
      mode: ACK_MODES[body.choice('ackmode', Object.keys(ACK_MODES) as (keyof typeof ACK_MODES)[])],
      truncate: body.integer('truncate', 0, Number.MAX_SAFE_INTEGER, Number.MAX_SAFE_INTEGER),
    });
    return messages.map((message) => messageView(message, prefersText));
  });
}
