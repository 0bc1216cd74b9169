/** One AMQP queue or exchange, with the caller's rights. Names are in the query, because they may be empty or consist of dots. */

import { Type } from '@sinclair/typebox';
import type { Arguments, ReportRows } from '../../model/amqp/management.ts';
import type { ChannelDetails } from '../../model/amqp/reports.ts';
import { amqpConnections } from '../amqp-connections.ts';
import type { Api } from '../api.ts';
import { DRY_RUN } from '../dry-run.ts';
import { Management } from '../rabbitmq/management.ts';
import type { Session } from '../session.ts';

export type AmqpDetails<Kind extends 'queues' | 'exchanges'> = ReportRows[Kind] & {
  readonly bindings: readonly ReportRows['bindings'][];
};

export type AmqpConsumer = ChannelDetails['consumers'][number] & {
  readonly user: string | undefined;
  readonly remote: string | undefined;
  readonly channel: number;
};

const PEEKED_BYTES_MAX = 64 * 1024;
const query = { vhost: Type.String({ default: '/' }), name: Type.String({ maxLength: 255 }) };

const managementOf = async (session: Session): Promise<Management> => new Management(await session.client());

export function amqpObjectRoutes(api: Api): void {
  const access = 'delegated';

  api.get(
    '/amqp/queue',
    { summary: 'Describe an AMQP queue', access, query },
    async ({ session, query: { vhost, name } }) => {
      const management = await managementOf(session);
      const row = await management.row(vhost, 'queues', name);
      const bindings = await management.rows(vhost, 'bindings', [name]);
      const connections = row.consumers === 0 ? [] : await amqpConnections(api.broker, session, vhost);
      return {
        ...row,
        bindings: bindings.filter((one) => one.destinationType === 'queue' && one.destination === name),
        consumerDetails: connections.flatMap(({ user, remote, details }) =>
          details.channels.flatMap(({ number, consumers }): AmqpConsumer[] =>
            consumers.filter(({ queue }) => queue === name).map((one) => ({ ...one, user, remote, channel: number })),
          ),
        ),
      };
    },
  );

  api.get(
    '/amqp/exchange',
    { summary: 'Describe an AMQP exchange', access, query },
    async ({ session, query: { vhost, name } }) => {
      const management = await managementOf(session);
      const row = await management.row(vhost, 'exchanges', name);
      const bindings = await management.rows(vhost, 'bindings', [name]);
      return { ...row, bindings: bindings.filter((one) => one.source === name || one.destinationType === 'exchange') };
    },
  );

  for (const [kind, change] of [
    ['queue', 'deleteQueue'],
    ['exchange', 'deleteExchange'],
  ] as const)
    api.delete(
      `/amqp/${kind}`,
      { summary: `Delete an AMQP ${kind}`, access, query: { ...query, ...DRY_RUN }, respondsToDryRun: true },
      async ({ session, query, run }) =>
        run.report(await (await managementOf(session)).remove(query.vhost, query.name, change, run.options)),
    );

  api.post(
    '/amqp/queue/purge',
    { summary: "Delete an AMQP queue's ready messages", access, query, body: DRY_RUN, respondsToDryRun: true },
    async ({ session, query, run }) =>
      run.report(await (await managementOf(session)).remove(query.vhost, query.name, 'purge', run.options)),
  );

  api.post(
    '/amqp/queue/peek',
    {
      summary: "Take an AMQP queue's first messages and put them back. Payloads are in base64, up to 64 KiB each",
      access,
      query,
      body: { count: Type.Integer({ default: 10, minimum: 1, maximum: 100 }) },
    },
    async ({ session, query: { vhost, name }, body: { count } }) => ({
      items: await (await managementOf(session)).get(vhost, {
        queue: name,
        count,
        mode: 'release',
        truncate: PEEKED_BYTES_MAX,
      }),
    }),
  );

  api.post(
    '/amqp/exchange/publish',
    {
      summary: 'Publish text to an AMQP exchange',
      access,
      query,
      body: {
        routingKey: Type.String({ default: '' }),
        payload: Type.String({ default: '' }),
        properties: Type.Unsafe<Arguments>({
          type: 'object',
          additionalProperties: true,
          default: {},
          description: 'Such as content_type and headers.',
        }),
      },
    },
    async ({ session, query: { vhost, name }, body }) => {
      const message = { ...body, exchange: name, payload: Buffer.from(body.payload).toString('base64') };
      return { routed: await (await managementOf(session)).publish(vhost, message) };
    },
  );
}
