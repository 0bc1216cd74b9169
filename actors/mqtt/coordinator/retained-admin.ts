/** Lists and deletes retained messages by filter. A user other than an administrator needs the rights of an MQTT client. */

import type { Retained } from '../../../src/core/routing/retained-index.ts';
import type { Principal } from '../../../src/model/access/access.ts';
import { type Fault, ok } from '../../../src/model/faults.ts';
import { firstIdOf } from '../../../src/model/mirror/state.ts';
import {
  type MqttQuery,
  PAYLOAD_BYTES_SHOWN,
  type RetainedPage,
  type RetainedReport,
} from '../../../src/model/mqtt/reports.ts';
import { HEADER } from '../../../src/protocols/mqtt/records.ts';
import { decodeUtf8 } from '../../../src/protocols/mqtt/wire.ts';
import { textHeader } from '../../../src/records/properties.ts';
import { authorizeName, type Holder } from '../rights.ts';
import { type Environment, type Respond, refusal } from './environment.ts';
import type { RetainedStore } from './retained.ts';
import type { Sources } from './sources.ts';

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

/** Checks the same rights as a delivery or a publish of the message. Without a user, everything is allowed. */
function denials({ host, security }: Environment, sources: Sources, principal: Principal | undefined) {
  const holdersByPath = new Map<string, Holder[]>();
  return (action: 'read' | 'write', { name, topic, sourceLog }: Retained): Fault | null => {
    if (principal === undefined) return null;
    const path = `${topic} ${sourceLog}`;
    const holders =
      holdersByPath.get(path) ??
      sources.holdersOf(topic, [textHeader(HEADER.source, String(firstIdOf(host.topics, sourceLog)))]);
    holdersByPath.set(path, holders);
    let denied: Fault | null = null;
    for (const holder of holders) denied ??= authorizeName(security, principal, action, name, holder);
    return denied;
  };
}

export function listRetained(
  environment: Environment,
  sources: Sources,
  store: RetainedStore,
  { filter, after, limit, principal }: MqttQuery & { readonly op: 'listRetained' },
  respond: Respond<RetainedPage>,
): void {
  const { host } = environment;
  const deny = denials(environment, sources, principal);
  let total = 0;
  let first: Retained[] = [];
  const items: RetainedReport[] = [];
  const visit = (entry: Retained): void => {
    if (entry.offset < 0 || deny('read', entry) !== null) return;
    total++;
    if (entry.name > after && first.push(entry) >= 2 * limit) first = first.sort(byName).slice(0, limit);
  };
  // One at a time, because each may be large.
  const readNext = (): void => {
    const entry = first[items.length];
    if (entry === undefined) respond(ok({ total, items }));
    else
      host.reader.read({ log: entry.log, logOffset: entry.offset }, (message) => {
        const { name, qos, expiresAt } = entry;
        const { value = null, timestamp = null } = message ?? {};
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

/** Covers the messages that the user may list, and deletes none of them unless it may delete all. */
export function deleteRetained(
  environment: Environment,
  sources: Sources,
  store: RetainedStore,
  { filter, principal, validateOnly }: MqttQuery & { readonly op: 'deleteRetained' },
  respond: Respond<{ deleted: number; more: boolean }>,
): void {
  const { host } = environment;
  const deny = denials(environment, sources, principal);
  const names: string[] = [];
  let denied: Fault | null = null;
  let [more, matched, deleted, chars] = [false, 0, 0, 0];
  const visit = (entry: Retained): void => {
    if (deny('read', entry) !== null) return;
    const { name } = entry;
    denied ??= deny('write', entry);
    matched++;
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
  store.search(filter, visit, (failure) => {
    const refused = failure ?? denied;
    if (refused !== null) respond(refusal(refused));
    else if (validateOnly) respond(ok({ deleted: matched, more: false }));
    else work();
  });
}
