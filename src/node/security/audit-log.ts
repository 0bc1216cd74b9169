/** The node's audit log: one JSON object per line in `audit.log`, rotated by size. */
import { appendFileSync, closeSync, existsSync, fstatSync, openSync, readSync, renameSync, statSync } from 'node:fs';
import { join } from 'node:path';
import type { Logger } from '../../../runtime/ports.ts';
import { tryParseJson } from '../../base/json.ts';
import type { AuditEvent, Principal } from '../../model/access/access.ts';
import type { AuditEntry } from '../../requests/calls/access.ts';

const FILE_BYTES_MAX = 4 * 1024 * 1024;
const OLD_FILES = 9;
const DETAILS_CHARS_MAX = 16_384;
/** Keeps a response within one frame. */
const READ_BYTES_MAX = 512 * 1024;
/** Failed operations are limited, so that a user without rights cannot quickly rotate the history away. */
const FAILURES_PER_MINUTE_MAX = 100;
/** A plugin's options may hold secrets under any name. */
const SECRET_NAME = /password|secret|token|signingKey|^options$/i;

/** Raw bytes can hold anything, such as the accounts of a backup. */
const hideSecrets = (name: string, value: unknown): unknown =>
  value instanceof Uint8Array || (value && SECRET_NAME.test(name)) ? '(hidden)' : value;

function readTail(file: string, bytesMax: number): Buffer {
  if (bytesMax === 0 || !existsSync(file)) return Buffer.alloc(0);
  const descriptor = openSync(file, 'r');
  try {
    const { size } = fstatSync(descriptor);
    const tail = Buffer.alloc(Math.min(size, bytesMax));
    return tail.subarray(0, readSync(descriptor, tail, 0, tail.length, size - tail.length));
  } finally {
    closeSync(descriptor);
  }
}

export class AuditLog {
  readonly #folder: string;
  readonly #logger: Logger;
  readonly #failures = new Map<string, number>();
  #minute = 0;

  constructor(folder: string, logger: Logger) {
    this.#folder = folder;
    this.#logger = logger;
  }

  append({ user, address }: Principal, { operation, resource, details, error }: AuditEvent): void {
    if (error !== undefined && !this.#admitFailure(user)) return;
    const entry = {
      time: new Date().toISOString(),
      user,
      address,
      operation,
      resource: `${resource.type}:${resource.name.slice(0, 255)}`,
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

  /** Returns the newest entries, oldest first. */
  read(limit: number): AuditEntry[] {
    const newer = readTail(this.#path(0), READ_BYTES_MAX);
    const older = readTail(this.#path(1), READ_BYTES_MAX - newer.length);
    const entries = `${older}${newer}`.match(/^\{"time".*$/gm) ?? [];
    // A crash or a full disk can leave a partial line.
    return entries.slice(-limit).flatMap((line) => (tryParseJson(line) as AuditEntry | undefined) ?? []);
  }

  #admitFailure(user: string): boolean {
    const minute = Math.floor(Date.now() / 60_000);
    if (minute !== this.#minute) this.#failures.clear();
    this.#minute = minute;
    const count = (this.#failures.get(user) ?? 0) + 1;
    this.#failures.set(user, count);
    return count <= FAILURES_PER_MINUTE_MAX;
  }

  #path(age: number): string {
    return join(this.#folder, age === 0 ? 'audit.log' : `audit.log.${age}`);
  }
}
