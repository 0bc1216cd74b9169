/**
 * Serves the manual's site. A package contains it, and a clone builds it in a child process at the first request.
 * Redirects and links are relative, because a proxy may have stripped a prefix from the path.
 */
import { createHash } from 'node:crypto';
import { readdir, readFile } from 'node:fs/promises';
import { extname, join, sep } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { pathToFileURL } from 'node:url';
import { promisify } from 'node:util';
import { gzip } from 'node:zlib';
import type { FastifyReply } from 'fastify';
import { startWorkerProcess } from '../../runtime/processes/worker-process.ts';
import { MIB } from '../model/limits.ts';
import { Lazy } from './lazy.ts';
import { acceptsGzip, TYPES } from './portal.ts';

export interface ManualSource {
  readonly folder: string;
  /** The module that builds the site into the folder. */
  readonly builder?: URL;
}

interface SiteFile {
  readonly plain: Buffer;
  readonly gzipped: Buffer;
  readonly etag: string;
}

/** The builder's only message. */
interface Outcome {
  readonly failure?: string;
  readonly code?: string | undefined;
}

/** The clone, or a package's dist/. */
const ROOT = join(import.meta.dirname, '..', '..');
const TOOLS = join(ROOT, 'bin', 'tools', 'manual');
const OWN_SOURCE: ManualSource = import.meta.url.endsWith('.ts')
  ? { folder: join(TOOLS, 'dist', 'site'), builder: pathToFileURL(join(TOOLS, 'background.js')) }
  : { folder: join(ROOT, 'manual') };

const BUILD_MS_MAX = 180_000;
const BUILD_BYTES_MAX = 1024 * MIB;
/** How long a request waits for the builder. That is enough for it to find that the site is up to date. */
const WAIT_MS = 1_500;

/** The page that is shown during the build loads this script. A Refresh header would not reload an address with an anchor. */
const RELOAD = { name: 'reload.js', script: 'setTimeout(() => location.reload(), 1000);\n' };

export class Manual {
  readonly #folder: string;
  /** Resolves with an explanation for the reader if the build has failed. It is not tried again. */
  readonly #built: Promise<string | null>;
  /** Only these names are served, so a request's path never reaches the file system. A file stays in memory once it was read. */
  readonly #files = new Lazy(() => listFiles(this.#folder));

  constructor(stopping: AbortSignal, logFailure: (reason: string) => void, { folder, builder } = OWN_SOURCE) {
    this.#folder = folder;
    this.#built = builder ? build(builder, stopping, logFailure) : Promise.resolve(null);
  }

  /** `name` is the decoded path below /docs/. */
  async serve(name: string, reply: FastifyReply): Promise<FastifyReply> {
    const [path = ''] = reply.request.url.split('?', 1);
    if (path === '/docs') return reply.redirect('docs/');
    if (name === RELOAD.name) return reply.type(TYPES['.js']).send(RELOAD.script);
    const root = '../'.repeat(path.split('/').length - 3) || './';

    const failure = await Promise.race([this.#built, sleep(WAIT_MS, undefined, { ref: false })]);
    if (failure === undefined) {
      const text = `A clone builds it on first use, which takes a few seconds. This page reloads by itself.<script src="${root}${RELOAD.name}"></script>`;
      return sendNotice(reply.code(503).header('retry-after', 2), 'The manual is being built', text);
    }
    const files = await this.#files.get();
    if (failure !== null || files.size === 0) {
      const text = `${failure ?? 'This installation was packed without it.'} The same pages are in the folder <code>docs</code>, as Markdown.`;
      return sendNotice(reply.code(503), 'The manual is not available', text);
    }

    const wanted = path.endsWith('/') ? `${name.replace(/[^/]$/, '$&/')}index.html` : name;
    const file = files.get(wanted);
    if (file) return sendFile(reply, await file.get(), extname(wanted));
    const page = pageFor(name, files);
    if (page !== undefined) return reply.redirect(root + page);
    return sendNotice(
      reply.code(404),
      'There is no such page',
      `Try the <a href="${root}">manual's index and search</a>.`,
    );
  }
}

/** Finds the page for the path of a Markdown file, a path without an extension, or a folder. */
function pageFor(name: string, files: ReadonlyMap<string, unknown>): string | undefined {
  const stem = name.replace(/(^|\/)README\.md$/, '$1index').replace(/\.md$|\/$/, '');
  return [`${stem}.html`, `${stem}/index.html`].find((page) => files.has(page))?.replace(/(^|\/)index\.html$/, '$1');
}

async function listFiles(folder: string): Promise<Map<string, Lazy<SiteFile>>> {
  const names = await readdir(folder, { recursive: true }).catch((error: NodeJS.ErrnoException) => {
    if (error.code === 'ENOENT') return [];
    throw error;
  });
  const read = async (name: string): Promise<SiteFile> => {
    const plain = await readFile(join(folder, name));
    // The files of a package all have the same date, in every release.
    const etag = `W/"${createHash('sha256').update(plain).digest('base64url')}"`;
    return { plain, gzipped: await promisify(gzip)(plain), etag };
  };
  return new Map(
    names
      .filter((name) => extname(name) in TYPES)
      .map((name) => [name.replaceAll(sep, '/'), new Lazy(() => read(name))]),
  );
}

/** The browser asks before each use of its copy, so it never mixes the files of two releases. */
function sendFile(reply: FastifyReply, { plain, gzipped, etag }: SiteFile, extension: string): FastifyReply {
  reply.headers({ 'cache-control': 'no-cache', etag, vary: 'accept-encoding' });
  if (reply.request.headers['if-none-match']?.includes(etag)) return reply.code(304).send();
  reply.header('content-type', TYPES[extension as keyof typeof TYPES]);
  return acceptsGzip(reply) ? reply.header('content-encoding', 'gzip').send(gzipped) : reply.send(plain);
}

const sendNotice = (reply: FastifyReply, title: string, html: string): FastifyReply =>
  reply.type(TYPES['.html']).send(`<!doctype html>
<html lang="en">
<meta name="viewport" content="width=device-width, initial-scale=1">
<meta name="color-scheme" content="light dark">
<title>${title}</title>
<main><h1>${title}</h1><p>${html}</p></main>
`);

async function build(
  builder: URL,
  stopping: AbortSignal,
  logFailure: (reason: string) => void,
): Promise<string | null> {
  let outcome: Outcome | undefined;
  const receive = (message: Outcome): void => {
    outcome = message;
    child.kill('it has finished');
  };
  const child = startWorkerProcess(builder, BUILD_BYTES_MAX, receive, { isSealed: true });
  const timer = setTimeout(() => child.kill(`it took more than ${BUILD_MS_MAX / 1000} s`), BUILD_MS_MAX);
  const stop = (): void => child.kill('the node is stopping');
  if (stopping.aborted) stop();
  stopping.addEventListener('abort', stop);
  const reason = await child.ended;
  clearTimeout(timer);
  stopping.removeEventListener('abort', stop);

  const { failure, code = '' } = outcome ?? { failure: reason };
  if (failure === undefined) return null;
  if (!stopping.aborted) logFailure(failure);
  // The reader has not logged in, so the error itself goes only to the log.
  if (code.endsWith('MODULE_NOT_FOUND'))
    return 'The tools that build it are not installed. Run <code>npm ci</code> in the clone, and restart the node.';
  if (['EACCES', 'EPERM', 'EROFS'].includes(code))
    return 'The node may not write to its clone. Run <code>npm run manual</code> there as a user who may, and restart the node.';
  return "Its build has failed, and the node's log has the reason. Run <code>npm run manual</code> in the clone, and restart the node.";
}
