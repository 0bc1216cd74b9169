/**
 * Declares the routes under /api/v1. One definition gives a route its rights check, validation, types and OpenAPI
 * entry. After adding a route or changing what one returns, run `npm run generate -- api`.
 */

import type { Readable } from 'node:stream';
import { type Static, type TObject, type TProperties, Type } from '@sinclair/typebox';
import { Ajv } from 'ajv';
import type { FastifyInstance, FastifyReply, FastifyRequest } from 'fastify';
import { CallboardError } from '../client/errors.ts';
import { CLUSTER } from '../model/access/access.ts';
import { MIB } from '../model/limits.ts';
import type { Impact } from '../model/operations/impact.ts';
import type { Broker } from './broker.ts';
import { ifVersionOf } from './conditions.ts';
import { isActorRequest } from './connections.ts';
import type { Core } from './core.ts';
import { type Run, runOf } from './dry-run.ts';
import { schemaError } from './errors.ts';
import type { Access, Operation } from './openapi.ts';
import { RegistryStore } from './schemas/store.ts';
import { ClientPool, Session } from './session.ts';

export type ParamNames<Path> = Path extends `${string}:${infer Name}/${infer Rest}`
  ? Name | ParamNames<Rest>
  : Path extends `${string}:${infer Name}`
    ? Name
    : never;

interface RouteOptions<Query, Body> {
  readonly summary: string;
  /** Default: `admin`. */
  readonly access?: Access;
  readonly query?: Query;
  readonly body?: Body;
  readonly bodyBytesMax?: number;
  /** Numbers in the body that a double would change arrive as `ExactNumber`. */
  readonly exactNumbers?: true;
  /** Describes a body of any type. The handler finds it as a Buffer in `request.body`, which is undefined without one. */
  readonly rawBody?: string;
  /** The request headers that the handler reads, each with its description. */
  readonly headers?: Readonly<Record<string, string>>;
  /** The status of a success. By default 200, or 204 if the handler returns nothing. */
  readonly status?: number;
  /** Only a dry run gets the handler's result. A real request gets 204. */
  readonly respondsToDryRun?: true;
  /** The route has one path parameter and returns a {@link ListPage}. `POST /downloads` streams all of its pages. */
  readonly downloadable?: true;
  /** The raw body is a form, whose field `token` may replace the Authorization header. A form cannot set a header. */
  readonly tokenInForm?: true;
}

/** The last page has no cursor, or `more` is false. */
export interface ListPage {
  readonly items: readonly object[];
  readonly cursor?: string | null;
  readonly more?: boolean;
}

interface DownloadableList {
  readonly path: string;
  readonly query: TObject;
  read(input: { session: Session; params: object; query: object }): Promise<ListPage>;
}

type AddRoute = <Path extends string, Query extends TProperties, Body extends TProperties>(
  path: Path,
  options: RouteOptions<Query, Body>,
  handler: (input: {
    readonly params: Readonly<Record<ParamNames<Path>, string>>;
    readonly query: Static<TObject<Query>>;
    readonly body: Static<TObject<Body>>;
    /** Absent on a public route. */
    readonly session: Session;
    /** For a route that has the field `dryRun`. */
    readonly run: Run;
    /** For a route whose `headers` have a condition. */
    readonly ifVersion: string | undefined;
    readonly request: FastifyRequest;
    readonly reply: FastifyReply;
  }) => Promise<unknown>,
) => void;

/** A response that is already serialized. The OpenAPI document describes it as any value, not as a string. */
export type JsonText = string & { readonly brand: 'JsonText' };

/** A response that is sent as it is, with the content type that its handler has set. */
export type Bytes = (Buffer | Readable) & { readonly brand: 'Bytes' };

const PUBLIC_BODY_BYTES_MAX = 32 * 1024;

/** How often an open request checks that its login has not ended. */
const LOGIN_CHECK_MS = 1_000;

const options = { useDefaults: true, allowUnionTypes: true, validateSchema: false, meta: false };
const validators = { query: new Ajv({ ...options, coerceTypes: true }), body: new Ajv(options) };

/** An object that has no other fields. */
export const exactly = <Fields extends TProperties>(fields: Fields): TObject<Fields> =>
  Type.Object(fields, { additionalProperties: false });

export const oneOf = <const Value extends string>(
  values: readonly Value[],
  options: { default?: NoInfer<Value>; description?: string } = {},
) => Type.Unsafe<Value>({ type: 'string', enum: values, ...options });

export const natural = (description: string) =>
  Type.Integer({ minimum: 0, maximum: Number.MAX_SAFE_INTEGER, description });

export const flag = (description: string) => Type.Boolean({ default: false, description });

export class Api {
  readonly fastify: FastifyInstance;
  readonly core: Core;
  readonly broker: Broker;
  readonly schemas: RegistryStore;
  readonly operations: Operation[] = [];
  readonly downloadable: DownloadableList[] = [];
  readonly get = this.#method('get');
  readonly post = this.#method('post');
  readonly put = this.#method('put');
  readonly patch = this.#method('patch');
  readonly delete = this.#method('delete');
  readonly #pool: ClientPool;
  readonly #sessions = new WeakMap<FastifyRequest, Session>();

  constructor(fastify: FastifyInstance, core: Core) {
    this.fastify = fastify;
    this.core = core;
    this.broker = core.broker;
    this.#pool = new ClientPool(core.broker.host);
    this.schemas = new RegistryStore(core.broker);
    fastify.addHook('onClose', async () => {
      this.#pool.close();
      this.schemas.close();
    });
  }

  /** Authenticates and authorizes the caller. The session ends with the response. */
  async sessionOf(
    request: FastifyRequest,
    { raw: response }: FastifyReply,
    access: Exclude<Access, 'public'>,
  ): Promise<Session> {
    const session = new Session(this.#pool, await this.core.logins.identify(request.raw));
    if (access !== 'delegated') session.require(access === 'admin' ? 'alter' : 'describe', CLUSTER);
    // A body of unknown length may have the largest size.
    const { 'content-length': length = 0, 'transfer-encoding': encoding } = request.headers;
    if (isActorRequest(request.url)) session.takeActorMemory(encoding ? MIB : Math.min(MIB, Number(length)));
    else session.takePlace('httpRequests');
    if (response.destroyed) {
      await session.end(false);
      return session;
    }
    const endIfLoggedOut = async (): Promise<unknown> => (await this.#endOfLogin(request)) && session.end(false);
    const timer = this.core.logins.hasLogin(request.raw) ? setInterval(endIfLoggedOut, LOGIN_CHECK_MS) : undefined;
    response.once('close', () => {
      clearInterval(timer);
      void session.end(response.writableEnded && response.statusCode < 400);
    });
    return session;
  }

  /** Returns the reason if the request's login has ended since the request began. */
  async #endOfLogin({ raw }: FastifyRequest): Promise<CallboardError | null> {
    const { logins } = this.core;
    const error = logins.hasLogin(raw) && (await logins.identify(raw).catch((error: unknown) => error));
    return error instanceof CallboardError && !error.retryable ? error : null;
  }

  #method(method: Operation['method']): AddRoute {
    return (path, route, handler) => {
      const { access = 'admin', status, respondsToDryRun, exactNumbers, bodyBytesMax, rawBody, tokenInForm } = route;
      const query = exactly(route.query ?? {});
      const body = exactly(route.body ?? {});
      this.operations.push({ ...route, method, path, access, query, body: route.body && body });
      if (route.downloadable) this.downloadable.push({ path, query, read: handler as DownloadableList['read'] });
      this.fastify.route({
        method: method.toUpperCase(),
        url: `/api/v1${path}`,
        ...(access === 'public' || tokenInForm ? { bodyLimit: PUBLIC_BODY_BYTES_MAX } : {}),
        ...(bodyBytesMax && { bodyLimit: bodyBytesMax }),
        config: { exactNumbers, rawBody },
        // The hook onRequest runs before the body is read.
        [tokenInForm ? 'preHandler' : 'onRequest']: async (request: FastifyRequest, reply: FastifyReply) => {
          const token = tokenInForm && new URLSearchParams(request.body?.toString()).get('token');
          if (token) request.raw.headers.authorization = `Bearer ${token}`;
          if (access !== 'public') this.#sessions.set(request, await this.sessionOf(request, reply, access));
        },
        handler: async (request, reply) => {
          const given = {
            query: validated<{ dryRun?: boolean }>('query', query, request.query),
            body: validated<{ dryRun?: boolean }>('body', body, (rawBody ? undefined : request.body) ?? {}),
          };
          const input = {
            params: request.params as never,
            query: given.query,
            body: given.body,
            run: runOf(request, reply, given.query.dryRun === true || given.body.dryRun === true),
            ifVersion: ifVersionOf(request, route.headers),
            session: this.#sessions.get(request) as Session,
            request,
            reply,
          };
          const requireLogin = async (): Promise<void> => {
            const ended = access === 'public' ? null : await this.#endOfLogin(request);
            if (ended !== null) throw ended;
          };
          const result = await handler(input as never).catch(async (error: unknown) => {
            // A logout that fails has ended the login on this node, and must still report that others may accept it.
            if (path !== '/login') await requireLogin();
            throw error;
          });
          // A read may have waited, whereas a change that has happened must be reported.
          if (method === 'get') await requireLogin();
          // A header, because many such requests have no body in their response.
          const undo = (result as { impact?: Impact } | null | undefined)?.impact?.undo;
          if (undo !== undefined) reply.header('callboard-undo', undo.id);
          if (respondsToDryRun && (result as { dryRun?: boolean }).dryRun !== true) return reply.code(204).send();
          return reply.code(status ?? (result === undefined ? 204 : 200)).send(result);
        },
      });
    };
  }
}

/** Ajv caches compiled schemas, so each is compiled at its route's first request. */
export function validated<T>(part: keyof typeof validators, schema: TObject, value: unknown): T {
  const validate = validators[part].compile(schema);
  // Ajv coerces the text "Infinity" to a number that it then does not check, so a query takes a second pass.
  if (part === 'query') validate(value);
  const error = validate(value) ? undefined : validate.errors?.[0];
  if (error !== undefined) throw schemaError(part, error);
  return value as T;
}
