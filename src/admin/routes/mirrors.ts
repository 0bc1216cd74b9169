/** Lists and manages mirrors. */

import { Type } from '@sinclair/typebox';
import type { FastifyReply } from 'fastify';
import { MIRROR_MECHANISMS } from '../../model/mirror/spec.ts';
import { type Api, exactly, natural, oneOf } from '../api.ts';
import { DRY_RUN } from '../dry-run.ts';
import { PAGE, page } from '../lists.ts';

const access = 'delegated';
const texts = (description: string) => Type.Array(Type.String(), { description });
const text = Type.Optional(Type.String());
const flag = (description: string) => Type.Optional(Type.Boolean({ description }));

const FROM = texts("The source's Kafka addresses, as host:port.");
const TOPICS = Type.Optional(texts('Topic names, in which * matches any text and ? one character.'));
const TIMEOUT = { timeoutMs: Type.Optional(Type.Integer({ minimum: 1, maximum: 86_400_000 })) };
const SPEC = {
  topics: TOPICS,
  exclude: Type.Optional(texts('Topics to leave out.')),
  groups: Type.Optional(texts('The groups whose offsets are copied. Default: all.')),
  tls: Type.Optional(exactly({ ca: text, cert: text, key: text })),
  sasl: Type.Optional(
    exactly({ user: Type.String(), password: Type.String(), mechanism: Type.Optional(oneOf(MIRROR_MECHANISMS)) }),
  ),
  acls: flag('Also copy ACL rules.'),
  schemas: Type.Optional(exactly({ url: Type.String(), user: text, password: text })),
  bytesPerSecond: Type.Optional(natural('0 is unlimited.')),
  ...TIMEOUT,
};

/** A command must not take effect long after its caller has gone. */
function untilClosed({ raw }: FastifyReply): { signal: AbortSignal } {
  const closed = new AbortController();
  raw.once('close', () => closed.abort());
  return { signal: closed.signal };
}

export function mirrorRoutes(api: Api): void {
  api.get('/mirrors', { summary: 'List mirrors', access, query: PAGE }, async ({ session, query }) =>
    page(await (await session.admin()).mirrors.list(), query),
  );
  api.post(
    '/mirrors',
    { summary: 'Create a mirror', access, status: 201, body: { name: Type.String(), from: FROM, ...SPEC } },
    async ({ session, body: { name, ...spec } }) => (await session.admin()).mirrors.create(name, spec),
  );
  api.get('/mirrors/:name', { summary: "Show a mirror's lag and problems", access }, async ({ session, params }) =>
    (await session.admin()).mirrors.status(params.name),
  );
  api.patch(
    '/mirrors/:name',
    { summary: 'Change a mirror', access, body: { from: Type.Optional(FROM), ...SPEC } },
    async ({ session, params, body }) => (await session.admin()).mirrors.alter(params.name, body),
  );
  api.delete(
    '/mirrors/:name',
    {
      summary: 'Delete a mirror',
      access,
      query: {
        topics: Type.Optional(oneOf(['keep', 'delete'], { description: 'For topics that are not promoted.' })),
        discard: flag('Keep the topics without the copied state.'),
        ...DRY_RUN,
      },
    },
    async ({ session, params, query }) => (await session.admin()).mirrors.delete(params.name, { ...query }),
  );
  api.post('/mirrors/:name/pause', { summary: 'Pause a mirror', access }, async ({ session, params }) =>
    (await session.admin()).mirrors.pause(params.name),
  );
  api.post(
    '/mirrors/:name/resume',
    {
      summary: 'Resume a mirror',
      access,
      body: {
        skipMissing: flag('Skip what the source has deleted.'),
        rewind: flag('Set aside the records that the source lacks, or take a promotion back.'),
        ...DRY_RUN,
        ...TIMEOUT,
      },
    },
    async ({ session, params, body }) => (await session.admin()).mirrors.resume(params.name, body),
  );
  api.post(
    '/mirrors/:name/verify',
    { summary: 'Compare a mirror with its source', access, body: { topics: TOPICS, ...TIMEOUT } },
    async ({ session, params, body, reply }) =>
      (await session.admin()).mirrors.verify(params.name, { ...body, ...untilClosed(reply) }),
  );
  api.post(
    '/mirrors/:name/promote',
    {
      summary: 'Make mirrored topics writable',
      access,
      body: {
        topics: TOPICS,
        force: flag('Do not wait for the source.'),
        trial: flag('Begin a rehearsal, which resuming the mirror undoes.'),
        idleMs: Type.Optional(Type.Integer({ description: 'How long the source must have taken no record.' })),
        ...DRY_RUN,
        ...TIMEOUT,
      },
    },
    async ({ session, params, body, reply }) =>
      (await session.admin()).mirrors.promote(params.name, { ...body, ...untilClosed(reply) }),
  );
  api.post(
    '/mirrors/:name/reverse',
    {
      summary: 'Create a mirror of the side that was promoted from this cluster',
      access,
      body: {
        from: FROM,
        ...SPEC,
        discard: flag('Destroy the messages that the promoted side never got.'),
        skipSchemas: flag('Do not copy schemas, although the first mirror did.'),
        ...DRY_RUN,
      },
    },
    async ({ session, params, body: { dryRun, ...spec } }) => {
      const { mirrors } = await session.admin();
      return dryRun ? mirrors.previewReverse(params.name, spec) : mirrors.reverse(params.name, spec);
    },
  );
}
