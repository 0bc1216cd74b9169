/** Lists, shows and changes a plugin's keyed actors, and passes messages of HTTP clients to them. */
import { isUtf8 } from 'node:buffer';
import { Type } from '@sinclair/typebox';
import type { FastifyReply, FastifyRequest } from 'fastify';
import { isJson } from '../../base/json.ts';
import { deleteActor, migrateActor, migrateAllActors, setActor, skipMessage } from '../../client/actors/operations.ts';
import { CallboardError } from '../../client/errors.ts';
import { CALL, REPLY_REPEATED, REQUEST_ID_CHARS_MAX } from '../../model/components/actor-requests.ts';
import { actorTopicsOf } from '../../model/components/keyed-actors.ts';
import { KIB, MIB } from '../../model/limits.ts';
import { PROPERTY } from '../../records/properties.ts';
import { type Api, type Bytes, exactly, flag } from '../api.ts';
import { DRY_RUN } from '../dry-run.ts';
import { ApiError, notFound } from '../errors.ts';
import { PAGE } from '../lists.ts';
import type { Session } from '../session.ts';

const READING_MS_MAX = 20_000;
/** The server ends a request that is silent for a minute. */
const WAIT_MS_MAX = 50_000;
const REPEATED_HEADER = 'callboard-repeated';

const keyText = (description: string) => Type.String({ default: '', maxLength: KIB, description });
const KEY = { key: Type.String({ minLength: 1, maxLength: KIB }) };
const CHANGE = { access: 'delegated', query: KEY, body: DRY_RUN } as const;
const ADDRESS = {
  ...KEY,
  call: Type.Optional(
    Type.String({ description: 'The handler for a typed call. The body is then its input as JSON.' }),
  ),
};
const MESSAGE = {
  access: 'delegated',
  rawBody: "The message's value.",
  bodyBytesMax: MIB,
  headers: {
    'Idempotency-Key': `A request id of up to ${REQUEST_ID_CHARS_MAX} characters. The actor handles each id once.`,
  },
} as const;

function messageOf({ body, headers, url, raw }: FastifyRequest, session: Session, call: string | undefined) {
  session.takeActorMemory(((body as Buffer | undefined)?.length ?? 0) + url.length + raw.rawHeaders.join().length);
  const { 'idempotency-key': id, 'content-type': type } = headers;
  return {
    value: (body as Buffer | undefined)?.length ? body : null,
    options: {
      headers: {
        ...(type !== undefined && { [PROPERTY.contentType]: type }),
        ...(call !== undefined && { [CALL]: call }),
      },
      // Node decodes a header as Latin-1, and other clients send an id as UTF-8.
      requestId: id === undefined ? undefined : requestIdOf(Buffer.from(String(id), 'latin1')),
    },
  };
}

const requestIdOf = (bytes: Buffer): string => bytes.toString(isUtf8(bytes) ? 'utf8' : 'latin1');

/** A browser renders none of these types as a page. */
function contentTypeOf(value: Buffer): string {
  if (!isUtf8(value)) return 'application/octet-stream';
  return `${isJson(value.toString()) ? 'application/json' : 'text/plain'}; charset=utf-8`;
}

/** For `catch`: gives each outcome of a request to an actor its own status. */
const failing =
  (reply: FastifyReply, refusedStatus: number) =>
  (error: unknown): never => {
    if (!(error instanceof CallboardError)) throw error;
    const { code, message, hint } = error;
    if (error.reply?.isRepeated) reply.header(REPEATED_HEADER, 'true');
    if (error.reply?.isRefused) throw new ApiError(refusedStatus, 'REQUEST_REFUSED', message, { hint });
    if (code === 'RESPONDER_FAILED') throw new ApiError(502, code, message, { hint });
    throw code === 'TIMED_OUT' ? new ApiError(504, code, message, { hint }) : error;
  };

export function actorRoutes(api: Api): void {
  api.get(
    '/plugins/:name/actors',
    {
      summary: "List a plugin's keyed actors by key",
      access: 'delegated',
      query: {
        prefix: keyText('The beginning of the keys.'),
        after: keyText('The next of the previous page.'),
        limit: PAGE.limit,
        retrying: flag('Actors that will try a message or an alarm again. Several filters list the actors of each.'),
        overdue: flag('Actors with an alarm that was due more than ten seconds ago.'),
        hot: flag('The busiest actors, and those for which many messages wait.'),
        failed: flag('Actors that have given up on a message or an alarm.'),
      },
    },
    async ({ session, params, query }) => {
      const actors = (await session.client()).actors(params.name);
      return session.waiting(() => actors.list({ ...query, stopAfterMs: READING_MS_MAX }));
    },
  );

  api.get(
    '/plugins/:name/actor',
    { summary: "Show a keyed actor's state and alarms", access: 'delegated', query: KEY },
    async ({ session, params, query }) => {
      const snapshot = await (await session.client()).actors(params.name).state(query.key);
      if (snapshot === undefined) throw notFound(`the actor ${JSON.stringify(query.key)} of ${params.name}`);
      return snapshot;
    },
  );

  api.patch(
    '/plugins/:name/actor',
    {
      summary: "Set a keyed actor's state or alarm",
      access: 'delegated',
      query: KEY,
      body: {
        state: Type.Optional(Type.Unknown({ description: 'Without it, the actor keeps its state.' })),
        version: Type.Optional(Type.Integer({ minimum: 1, description: 'The version whose shape the state has.' })),
        ifState: Type.Optional(Type.Unknown({ description: 'The change is refused unless the state equals this.' })),
        alarm: Type.Optional(
          exactly({
            name: Type.Optional(Type.String()),
            at: Type.Unsafe<number | null>({ type: ['integer', 'null'], description: 'Unix ms. Null clears it.' }),
          }),
        ),
        ...DRY_RUN,
      },
    },
    async ({ session, params, query, body: { dryRun, ...update }, reply, run }) => {
      const actor = { plugin: params.name, key: query.key };
      const outcome = await setActor(await session.client(), actor, update, { dryRun }).catch(failing(reply, 409));
      return { ...outcome, ...run.report(outcome.impact) };
    },
  );

  api.delete(
    '/plugins/:name/actor',
    { summary: "Delete a keyed actor's state and alarms", access: 'delegated', query: { ...KEY, ...DRY_RUN } },
    async ({ session, params, query: { key }, reply, run }) => {
      const outcome = await deleteActor(await session.client(), { plugin: params.name, key }, run.options).catch(
        failing(reply, 409),
      );
      return { ...outcome, ...run.report(outcome.impact) };
    },
  );

  api.post(
    '/plugins/:name/actor/skip',
    { ...CHANGE, summary: 'Make the message that a keyed actor is retrying a dead letter' },
    async ({ session, params, query, body, reply, run }) => {
      const actor = { plugin: params.name, key: query.key };
      const outcome = await skipMessage(await session.client(), actor, body).catch(failing(reply, 409));
      return { ...outcome, ...run.report(outcome.impact) };
    },
  );

  api.post(
    '/plugins/:name/actor/migrate',
    { ...CHANGE, summary: "Store a keyed actor's state in the running code's version" },
    async ({ session, params, query, body, reply, run }) => {
      const actor = { plugin: params.name, key: query.key };
      const outcome = await migrateActor(await session.client(), actor, body).catch(failing(reply, 409));
      return { ...outcome, ...run.report(outcome.impact) };
    },
  );

  api.post(
    '/plugins/:name/actors/migrate',
    { summary: 'Migrate the keyed actors that have an old state, for up to 20 s', access: 'delegated', body: DRY_RUN },
    async ({ session, params, body, reply, run }) => {
      const options = { ...body, stopAfterMs: READING_MS_MAX };
      const outcome = await migrateAllActors(await session.client(), params.name, options).catch(failing(reply, 409));
      return { ...outcome, ...run.report(outcome.impact) };
    },
  );

  api.post(
    '/plugins/:name/actor/send',
    { ...MESSAGE, summary: 'Send a message to a keyed actor', query: ADDRESS, status: 202 },
    async ({ session, params, query, request, reply }): Promise<void> => {
      const { value, options } = messageOf(request, session, query.call);
      session.require('write', { type: 'topic', name: actorTopicsOf(params.name).inbox });
      await session
        .withSharedClient((client) => client.actors(params.name).send(query.key, value, options))
        .catch(failing(reply, 422));
    },
  );

  api.post(
    '/plugins/:name/actor/ask',
    {
      ...MESSAGE,
      summary: 'Send a message to a keyed actor, and return its reply',
      query: {
        ...ADDRESS,
        waitMs: Type.Integer({
          default: 30_000,
          minimum: 1,
          maximum: WAIT_MS_MAX,
          description: 'How long to wait for the reply.',
        }),
        replyTo: Type.Optional(
          Type.String({ description: 'A topic to store the reply in, plugin.NAME.inbox.reply.ANYTHING.' }),
        ),
      },
    },
    async ({ session, params, query, request, reply }): Promise<Bytes> => {
      const { value, options } = messageOf(request, session, query.call);
      const topics = actorTopicsOf(params.name);
      session.require('write', { type: 'topic', name: topics.inbox });
      const { replyTo, waitMs: timeoutMs } = query;
      session.require('read', { type: 'topic', name: replyTo ?? topics.reply });
      const limits = { ...options, ...(replyTo !== undefined && { replyTo }), timeoutMs };
      const answer = await session
        .withSharedClient((client, signal) => client.actors(params.name).ask(query.key, value, { ...limits, signal }))
        .catch(failing(reply, 422));
      if (answer.header(REPLY_REPEATED) !== undefined) reply.header(REPEATED_HEADER, 'true');
      const bytes = answer.value ?? Buffer.alloc(0);
      reply.type(contentTypeOf(bytes));
      return bytes as Bytes;
    },
  );
}
