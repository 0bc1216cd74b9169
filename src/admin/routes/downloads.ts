/** Streams all pages of a list as a file with one JSON object per line. Only the present page is in memory. */
import { parse, unescape as unescapeSegment } from 'node:querystring';
import { Readable } from 'node:stream';
import { Type } from '@sinclair/typebox';
import { type Api, type Bytes, type ListPage, validated } from '../api.ts';
import { invalid, notFound, toApiError } from '../errors.ts';
import type { Session } from '../session.ts';

export interface DownloadProgress {
  state: 'running' | 'complete' | 'failed';
  /** The lines that have been sent. */
  count: number;
  error?: string;
}

/** The progress of older downloads is forgotten. They still run to their end. */
const REMEMBERED_MAX = 200;

const keyOf = ({ principal }: Session, id: string): string => `${id} ${principal.user}`;

/** Returns the function that reads a page of the list at `url`, with the rights of the session. */
function readerOf(api: Api, session: Session, url: string): (cursor?: string) => Promise<ListPage> {
  const [path = '', ...parameters] = url.split('?');
  const [, kind, name = '', ...rest] = path.split('/');
  const list = api.downloadable.find((one) => one.path.replace(/:\w+/, '') === ['', kind, '', ...rest].join('/'));
  if (list === undefined) throw invalid('list', `must be one of ${api.downloadable.map((one) => one.path).join(', ')}`);
  const given = { ...parse(parameters.join('?')), limit: list.query.properties.limit?.maximum };
  const query = validated<object>('query', list.query, given);
  const params = { [String(/:(\w+)/.exec(list.path)?.[1])]: unescapeSegment(name) };
  return (cursor) => list.read({ session, params, query: { ...query, ...(cursor && { cursor }) } });
}

export function downloadRoutes(api: Api): void {
  const downloads = new Map<string, DownloadProgress>();

  api.post(
    '/downloads',
    {
      summary: 'Download every item of a list as JSON lines; a failure breaks off the response',
      access: 'delegated',
      // A browser can stream the response of a form to disk, but not that of a script's request.
      tokenInForm: true,
      rawBody: 'A form with the field token, for a caller that cannot send an Authorization header.',
      query: {
        list: Type.String({ description: 'The path and query of a list, such as /topics/orders/messages?search=x.' }),
        id: Type.String({ default: '', maxLength: 64, description: 'Your name for the download, for its progress.' }),
      },
    },
    async ({ session, query, request, reply }) => {
      const progress: DownloadProgress = { state: 'running', count: 0 };
      downloads.set(keyOf(session, query.id), progress);
      if (downloads.size > REMEMBERED_MAX) downloads.delete(downloads.keys().next().value as string);
      reply.raw.once('close', () => {
        progress.state = reply.raw.writableFinished && progress.error === undefined ? 'complete' : 'failed';
      });
      const fail = (error: Error): never => {
        if (progress.state === 'running') progress.error = toApiError(error).message;
        throw error;
      };
      const read = readerOf(api, session, query.list);
      async function* linesFrom(page: ListPage): AsyncGenerator<string> {
        for (;;) {
          progress.count += page.items.length;
          yield page.items.map((item) => `${JSON.stringify(item)}\n`).join('');
          if (page.more === false || !page.cursor) return;
          // A search may go on for long without a match, which the socket would take for idleness.
          request.socket.setTimeout(request.socket.timeout ?? 0);
          page = await read(page.cursor).catch(fail);
        }
      }
      // The first page is read before the response begins, so that a refusal has its status.
      const lines = linesFrom(await read().catch(fail));
      const name = query.list.split(/[/?]/)[2]?.replace(/[^\w.-]/g, '_');
      const suffix = query.list.startsWith('/dead-letters/') ? '-dead-letters' : '';
      reply.type('application/x-ndjson').header('content-disposition', `attachment; filename="${name}${suffix}.jsonl"`);
      return Readable.from(lines) as Bytes;
    },
  );

  api.get(
    '/downloads/:id',
    { summary: 'Get the progress of your download from this node', access: 'delegated' },
    async ({ session, params }): Promise<DownloadProgress> => {
      const progress = downloads.get(keyOf(session, params.id));
      if (progress === undefined) throw notFound('the download');
      return progress;
    },
  );
}
