/** Serves the portal's files, which the build has already compressed. */
import { readFile } from 'node:fs/promises';
import { extname, join } from 'node:path';
import type { FastifyInstance, FastifyReply } from 'fastify';
import { ApiError, notFound } from './errors.ts';

const FOLDER = join(import.meta.dirname, '..', 'portal', 'dist');

export const TYPES = {
  '.html': 'text/html; charset=utf-8',
  '.js': 'text/javascript; charset=utf-8',
  '.css': 'text/css; charset=utf-8',
  '.svg': 'image/svg+xml',
  '.png': 'image/png',
};

export const acceptsGzip = ({ request }: FastifyReply): boolean =>
  /\bgzip\b/.test(request.headers['accept-encoding'] ?? '');

export function servePortal(app: FastifyInstance): void {
  app.get('/', (_request, reply) =>
    sendFile(
      reply,
      'index.html',
      new ApiError(503, 'UNAVAILABLE', 'the portal is not built; run "npm run generate -- portal"'),
    ),
  );
  app.get<{ Params: { file: string } }>('/assets/:file', async ({ params: { file } }, reply) => {
    if (!/^[\w-]{1,100}\.(js|css|svg)$/.test(file)) throw notFound('the file');
    return sendFile(reply, join('assets', file), notFound('the file'));
  });
}

async function sendFile(reply: FastifyReply, file: string, ifMissing: ApiError): Promise<FastifyReply> {
  const gzip = acceptsGzip(reply);
  const bytes = await readFile(join(FOLDER, gzip ? `${file}.gz` : file)).catch((error: NodeJS.ErrnoException) => {
    throw error.code === 'ENOENT' ? ifMissing : error;
  });
  if (gzip) reply.header('content-encoding', 'gzip');
  // The name of an asset contains a hash of its content.
  if (file !== 'index.html') reply.header('cache-control', 'max-age=31536000, immutable');
  return reply
    .header('vary', 'accept-encoding')
    .header('content-type', TYPES[extname(file) as keyof typeof TYPES])
    .send(bytes);
}
