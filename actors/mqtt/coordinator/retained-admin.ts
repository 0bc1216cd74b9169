/** Lists and deletes retained messages by filter, for operators. */

import type { Retained } from '../../../src/core/routing/retained-index.ts';
import { ok } from '../../../src/model/faults.ts';
import { PAYLOAD_BYTES_SHOWN, type RetainedPage, type RetainedReport } from '../../../src/model/mqtt/reports.ts';
import { decodeUtf8 } from '../../../src/protocols/mqtt/wire.ts';
import { type Environment, type Respond, refusal } from './environment.ts';
import type { RetainedStore } from './retained.ts';

/** One command ends well within a request's timeout. */
const DELETIONS_MAX = 20_000;
const DELETED_CHARS_MAX = 2_000_000;
const RETRY_MS = 20;

const byName = (a: Retained, b: Retained): number => (a.name < b.name ? -1 : 1);

/** The start of a payload, if that is text. The cut may fall inside a character. */
function textOf(payload: Uint8Array): string | null {
  const cuts = payload.length > PAYLOAD_BYTES_SHOWN ? [0, 1, 2, 3] : [0];
  return (
    cuts.map((cut) => decodeUtf8(payload.subarray(0, PAYLOAD_BYTES_SHOWN - cut))).find((text) => text !== null) ?? null
  );
}

export function listRetained(
  { host }: Environment,
  store: RetainedStore,
  { filter, after, limit }: { readonly filter: string; readonly after: string; readonly limit: number },
  respond: Respond<RetainedPage>,
): void {
  let total = 0;
  let first: Retained[] = [];
  const items: RetainedReport[] = [];
  const visit = (entry: Retained): void => {
    if (entry.offset < 0) return;
    total++;
    if (entry.name > after && first.push(entry) >= 2 * limit) first = first.sort(byName).slice(0, limit);
  };
  // One at a time, because each may be large.
  const readNext = (): void => {
    const entry = first[items.length];
    if (entry === undefined) respond(ok({ total, items }));
    else
      host.read({ log: entry.log, logOffset: entry.offset }, (read) => {
        const { name, qos, expiresAt } = entry;
        const { value = null, timestamp = null } = (read.ok && read.value) || {};
        const expiry = Number.isFinite(expiresAt) ? expiresAt : null;
        items.push({
          name,
          qos,
          expiresAt: expiry,
          timestamp,
          bytes: value?.length ?? null,
          payload: value && textOf(value),
        });
        readNext();
      });
  };
  store.search(filter, visit, (failure) => {
    if (failure !== null) return respond(refusal(failure));
    first = first.sort(byName).slice(0, limit);
    readNext();
  });
}

export function deleteRetained(
  { host }: Environment,
  store: RetainedStore,
  filter: string,
  respond: Respond<{ deleted: number; more: boolean }>,
): void {
  const names: string[] = [];
  let [more, deleted, chars] = [false, 0, 0];
  const visit = ({ name }: Retained): void => {
    chars += name.length;
    if (names.length < DELETIONS_MAX && chars < DELETED_CHARS_MAX) names.push(name);
    else more = true;
  };
  const work = (): void => {
    for (; deleted < names.length; deleted++) {
      const failure = store.delete(names[deleted] as string);
      if (failure === null) continue;
      if (failure.retryable) host.after(RETRY_MS, work);
      else respond(refusal(failure));
      return;
    }
    host.whenCommitted(() => respond(ok({ deleted, more })));
  };
  store.search(filter, visit, (failure) => (failure === null ? work() : respond(refusal(failure))));
}
