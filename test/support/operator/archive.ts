/** Compares the archives with the ledger. An archive holds each acknowledged message once, under its topic's name. */
import { until } from '../until.ts';
import type { Application } from './application.ts';
import { idIn, idsOf, type Sent } from './ledger.ts';
import { whileProgressing } from './observe.ts';
import type { Login, Site } from './site.ts';

const UPLOAD_PATIENCE_MS = 10_000;
/** The most that one request returns or restores. */
export const PAGE_MESSAGES = 500;

export interface Archived {
  /** NaN if the load has not sent the message. */
  readonly id: number;
  readonly key: string | null;
}

interface Page {
  readonly items: readonly { readonly key: string | null; readonly value: string | null }[];
  readonly cursor: string | null;
}

/** Returns no message if the topic has no archive. */
export async function readArchive(site: Site, topic: string, login?: Login): Promise<Archived[]> {
  const found: Archived[] = [];
  for (let cursor: string | null = ''; cursor !== null; ) {
    const path = `/archives/${topic}/messages?limit=${PAGE_MESSAGES}${cursor && `&cursor=${cursor}`}`;
    const { status, text, json } = await until(`GET ${path}`, () => site.api('GET', path, undefined, login), {
      accept: (response) => response.status !== 'unknown',
    });
    if (status === 'refused' && /NOT_FOUND/.test(text)) break;
    if (status === 'refused') throw new Error(`GET ${path} was refused: ${text}`);
    const page = json as Page;
    found.push(...page.items.map(({ key, value }) => ({ id: idIn(value), key })));
    cursor = page.cursor;
  }
  return found;
}

/** Reports the messages that the site's archive has twice, and returns the ids of all that it has. */
export async function checkNoDuplicates(app: Application, site: Site, topic: string): Promise<Set<number>> {
  const copies = Map.groupBy(await readArchive(site, topic), ({ id }) => id);
  const doubled = app.ledger.messagesOf(topic).filter(({ id }) => (copies.get(id)?.length ?? 0) > 1);
  if (doubled.length > 0)
    app.report('repeated', `the archive of ${topic}`, `at site ${site.name}, it has ${idsOf(doubled)} more than once`);
  return new Set(copies.keys());
}

/** Enters what the archive has now, which it must keep. Returns the messages that it has yet to get. */
export async function checkArchive(app: Application, topic: string): Promise<Sent[]> {
  if (!app.site.layout.archived.includes(topic)) return [];
  const ids = await checkNoDuplicates(app, app.site, topic);
  const messages = app.ledger.messagesOf(topic);
  const gone = messages.filter(({ id, archiving }) => archiving === 'done' && !ids.has(id));
  if (gone.length > 0) app.report('missing', `the archive of ${topic}`, `it no longer has ${idsOf(gone)}`);
  for (const message of messages) if (ids.has(message.id)) message.archiving = 'done';
  return messages.filter(({ isAcknowledged, archiving }) => isAcknowledged && archiving === 'due');
}

/** Waits for the uploads, and reports the messages that do not arrive. */
export async function awaitArchive(app: Application, topic: string): Promise<void> {
  let late = await checkArchive(app, topic);
  const isComplete = async () => {
    if (late.length > 0) late = await checkArchive(app, topic);
    return late.length === 0;
  };
  if (!(await whileProgressing(app, UPLOAD_PATIENCE_MS, isComplete)))
    app.report('missing', `the archive of ${topic}`, `it never got ${idsOf(late)}`);
}
