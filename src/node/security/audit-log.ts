/** The node's audit log: one JSON object per line in `audit.log`, rotated by size. */
import { appendFileSync, closeSync, existsSync, fstatSync, openSync, read, renameSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import type { Logger } from '../../../runtime/ports.ts';
import { tryParseJson } from '../../base/json.ts';
import type { AuditEvent, Principal } from '../../model/access/access.ts';
import type { AuditEntry } from '../../requests/calls/access.ts';

const FILE_BYTES_MAX = 4 * 1024 * 1024;
const OLD_FILES = 9;
const DETAILS_CHARS_MAX = 16_384;
/** Keeps a response within one frame. */
const READ_BYTES_MAX = 512 * 1024;
/** A search handles this much between two turns of the event loop. It is more than the longest line. */
const CHUNK_BYTES = 256 * 1024;
/** Failed operations are limited, so that a user without rights cannot quickly rotate the history away. */
const FAILURES_PER_MINUTE_MAX = 100;
/** For each budget, and separately for successes, failures and logouts. A full budget is about 30 KiB. */
const LOGINS_PER_HOUR_MAX = 200;
/** For one user and address. Outside the portal, a successful login is recorded only once. */
const LOGIN_REPEATS_PER_HOUR_MAX = 10;
/** A plugin's options may hold secrets under any name. */
const SECRET_NAME = /password|secret|token|signingKey|^options$/i;

/** Raw bytes can hold anything, such as the accounts of a backup. */
const hideSecrets = (name: string, value: unknown): unknown =>
  value instanceof Uint8Array || (value && SECRET_NAME.test(name)) ? '(hidden)' : value;

/** Yields a file in pieces of whole lines, from its end. */
async function* chunksFromEnd(descriptor: number): AsyncGenerator<string> {
  let partialLine = Buffer.alloc(0);
  for (let end = fstatSync(descriptor).size; end > 0; end -= CHUNK_BYTES) {
    const chunk = Buffer.alloc(Math.min(end, CHUNK_BYTES));
    await promisify(read)(descriptor, chunk, 0, chunk.length, end - chunk.length);
    const bytes = Buffer.concat([chunk, partialLine]);
    const start = end > CHUNK_BYTES ? bytes.indexOf('\n') + 1 : 0;
    partialLine = bytes.subarray(0, start);
    yield bytes.toString('utf8', start);
  }
}

/** Yields a file's entries whose values contain the lower-case text, newest first. */
async function* matchesIn(descriptor: number, text: string): AsyncGenerator<AuditEntry> {
  const words = JSON.stringify(text).slice(1, -1).split(' ');
  for await (const chunk of chunksFromEnd(descriptor)) {
    // Most chunks lack one of the words, and need not be parsed.
    const lowerCase = chunk.toLowerCase();
    if (!words.every((word) => lowerCase.includes(word))) continue;
    for (const line of chunk.split('\n').reverse()) {
      // A crash or a full disk can leave a partial line.
      const entry = line.startsWith('{"time"') ? (tryParseJson(line) as AuditEntry | undefined) : undefined;
      if (entry && Object.values(entry).join(' ').toLowerCase().includes(text)) yield entry;
    }
  }
}

function increment(counts: Map<string, number>, key: string): number {
  const count = (counts.get(key) ?? 0) + 1;
  counts.set(key, count);
  return count;
}

export class AuditLog {
  readonly #folder: string;
  readonly #logger: Logger;
  readonly #failures = new Map<string, number>();
  readonly #logins = new Map<string, number>();
  #minute = 0;

  constructor(folder: string, logger: Logger) {
    this.#folder = folder;
    this.#logger = logger;
  }

  append({ user, address }: Principal, event: AuditEvent): void {
    const minute = Math.floor(Date.now() / 60_000);
    if (minute !== this.#minute) this.#failures.clear();
    if (Math.floor(minute / 60) !== Math.floor(this.#minute / 60)) this.#logins.clear();
    this.#minute = minute;
    if (event.budget !== undefined) this.#appendLogin(user, address, event);
    else if (event.error === undefined || increment(this.#failures, user) <= FAILURES_PER_MINUTE_MAX)
      this.#write(user, address, event);
  }

  /** Only recorded logins are remembered, so the budgets also bound the memory. */
  #appendLogin(user: string, address: string, event: AuditEvent): void {
    const { operation, error } = event;
    const budget = `${event.budget} ${operation} ${error === undefined ? 'successes' : 'failures'}`;
    if ((this.#logins.get(budget) ?? 0) >= LOGINS_PER_HOUR_MAX) return;
    const repeatsMax = error === undefined && event.budget !== 'portal' ? 1 : LOGIN_REPEATS_PER_HOUR_MAX;
    if (increment(this.#logins, `${budget} ${address} ${user}`) > repeatsMax) return;
    const isLast = increment(this.#logins, budget) === LOGINS_PER_HOUR_MAX;
    const details = isLast ? { note: 'further entries of this kind are not recorded in this hour' } : event.details;
    this.#write(user, address, { ...event, details });
  }

  #write(user: string, address: string, { operation, action, resource, details, error }: AuditEvent): void {
    const entry = {
      time: new Date().toISOString(),
      user,
      address,
      operation,
      action,
      resource: `${resource.type.slice(0, 32)}:${resource.name.slice(0, 255)}`,
      details: JSON.stringify(details, hideSecrets)?.slice(0, error === undefined ? DETAILS_CHARS_MAX : 255),
      error,
    };
    try {
      appendFileSync(this.#path(0), `${JSON.stringify(entry)}\n`, { mode: 0o600 });
      if (statSync(this.#path(0)).size < FILE_BYTES_MAX) return;
      for (let age = OLD_FILES - 1; age >= 0; age--)
        if (existsSync(this.#path(age))) renameSync(this.#path(age), this.#path(age + 1));
    } catch (cause) {
      this.#logger.error({ entry, error: cause }, 'failed to write the audit log');
    }
  }

  /** Returns the newest entries that contain the text in any case, oldest first, and whether older ones do too. */
  async read(limit: number, search = ''): Promise<{ entries: AuditEntry[]; more: boolean }> {
    using files = new DisposableStack();
    // All files are opened at once, because a rotation during the search renames them.
    const descriptors = Array.from({ length: 1 + OLD_FILES }, (_, age) => this.#path(age))
      .filter((path) => existsSync(path))
      .map((path) => files.adopt(openSync(path, 'r'), closeSync));
    const entries: AuditEntry[] = [];
    let bytes = 0;
    for (const descriptor of descriptors)
      for await (const entry of matchesIn(descriptor, search.toLowerCase())) {
        bytes += Buffer.byteLength(JSON.stringify(entry));
        if (entries.length === limit || bytes > READ_BYTES_MAX) return { entries: entries.reverse(), more: true };
        entries.push(entry);
      }
    return { entries: entries.reverse(), more: false };
  }

  #path(age: number): string {
    return join(this.#folder, age === 0 ? 'audit.log' : `audit.log.${age}`);
  }
}
