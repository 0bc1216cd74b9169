/** Declares the routes of RabbitMQ's management API, with the rights that each needs. */
import type { FastifyInstance, FastifyReply, FastifyRequest } from 'fastify';
import { Api, type ParamNames } from '../../api.ts';
import type { Broker } from '../../broker.ts';
import type { Core } from '../../core.ts';
import type { Access } from '../../openapi.ts';
import type { Session } from '../../session.ts';
import { Fields } from '../fields.ts';
import { Management } from '../management.ts';
import { findVhost, listVhosts } from '../vhosts.ts';

export interface Call<Path = string> {
  readonly params: Readonly<Record<ParamNames<Path>, string>>;
  readonly query: Fields;
  /** Reading it throws unless the body is a JSON object. */
  readonly body: Fields;
  readonly broker: Broker;
  readonly session: Session;
  readonly management: Management;
  readonly request: FastifyRequest;
  readonly reply: FastifyReply;
  /** The virtual host in the path, or else all. */
  vhosts(): Promise<string[]>;
}

/** A handler that returns nothing answers with 204, unless it has set another status. */
type AddRoute = <Path extends string>(
  paths: Path | readonly Path[],
  access: Exclude<Access, 'public'>,
  handler: (call: Call<Path>) => Promise<unknown>,
  bodyLimit?: number,
) => void;

export class Router {
  readonly get = this.#method('GET');
  readonly put = this.#method('PUT');
  readonly post = this.#method('POST');
  readonly delete = this.#method('DELETE');
  readonly #api: Api;
  readonly #sessions = new WeakMap<FastifyRequest, Session>();

  constructor(fastify: FastifyInstance, core: Core) {
    this.#api = new Api(fastify, core);
  }

  #method(method: string): AddRoute {
    return (paths, access, handler, bodyLimit) => {
      for (const path of [paths].flat())
        this.#api.fastify.route({
          method,
          url: `/api${path}`,
          ...(bodyLimit && { bodyLimit }),
          onRequest: async (request, reply) => {
            this.#sessions.set(request, await this.#api.sessionOf(request, reply, access));
          },
          handler: async (request, reply) => {
            const result = await handler((await this.#callOf(request, reply)) as never);
            return (result === undefined && reply.statusCode === 200 ? reply.code(204) : reply).send(result);
          },
        });
    };
  }

  async #callOf(request: FastifyRequest, reply: FastifyReply): Promise<Call> {
    const session = this.#sessions.get(request) as Session;
    const management = new Management(await session.client());
    const params = request.params as Record<string, string>;
    const { vhost } = params;
    if (vhost === undefined) management.skipsMissing = true;
    else await findVhost(management, vhost);
    return {
      params,
      query: new Fields(
        Object.fromEntries(Object.entries(request.query as object).filter(([, value]) => value !== '')),
      ),
      get body() {
        return new Fields(request.body ?? {});
      },
      broker: this.#api.broker,
      session,
      management,
      request,
      reply,
      vhosts: async () => (vhost === undefined ? (await listVhosts(management)).map(({ name }) => name) : [vhost]),
    };
  }
}

/** The answer to a PUT. */
export function created({ reply }: Pick<Call, 'reply'>, existed: boolean): undefined {
  reply.code(existed ? 204 : 201);
}
