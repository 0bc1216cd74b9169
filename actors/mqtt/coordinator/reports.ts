/** Describes sessions for the admin API. */

import { firstOf } from '../../../src/base/sort.ts';
import {
  type MqttQuery,
  type SessionDetails,
  type SessionPage,
  type SessionReport,
  sessionOrder,
} from '../../../src/model/mqtt/reports.ts';
import { OPTION } from '../../../src/model/mqtt/topics.ts';
import { expiresAt } from './lifecycle.ts';
import type { Session, SessionStore } from './session.ts';

const VERSIONS = { 3: '3.1', 4: '3.1.1', 5: '5.0' };
const STATES = {
  all: () => true,
  connected: ({ link }: Session) => link !== null,
  offline: ({ link }: Session) => link === null,
  slow: ({ link }: Session) => link !== null && link.packetSender.slow !== null,
};

const userOf = ({ link, reader, user }: Session): string | undefined =>
  link?.packetSender.principal.user ?? reader?.user ?? user;

const queuedOf = ({ queue, link }: Session): number => (queue?.ready ?? 0) + (link?.packetSender.waiting ?? 0);

/** @param users undefined for a caller who may see every session. */
export const belongsTo = (users: readonly string[] | undefined, session: Session | undefined): boolean =>
  users === undefined || (session !== undefined && users.includes(userOf(session) ?? ''));

function reportOf(session: Session): SessionReport {
  const user = userOf(session);
  const packetSender = session.link?.packetSender ?? null;
  return {
    clientId: session.client,
    ...(user !== undefined && { user }),
    persistent: session.expiry > 0,
    subscriptions: session.subscriptionCount + (session.groups?.size ?? 0),
    queued: queuedOf(session),
    inflight: packetSender?.unacknowledged ?? 0,
    expiresAt: expiresAt(session),
    connection: packetSender && {
      node: packetSender.address.node,
      address: packetSender.principal.address,
      user: packetSender.principal.user,
      version: VERSIONS[packetSender.encoder.version],
      connectedAt: session.peer?.connectedAt ?? packetSender.connectedAt,
    },
    slow: packetSender?.slow ?? null,
  };
}

const subscriptionsOf = ({ matcher }: SessionStore, session: Session) => [
  ...matcher.table.of(session),
  ...(session.groups?.values() ?? []),
];

export function listSessions(
  store: SessionStore,
  { state, search, users, sort, after, afterQueued = 0, limit }: MqttQuery & { readonly op: 'list' },
): SessionPage {
  const wanted = search.toLowerCase();
  const has = (text = ''): boolean => text.toLowerCase().includes(wanted);
  const isFound = (session: Session): boolean =>
    has(session.client) ||
    has(userOf(session)) ||
    has(session.link?.packetSender.principal.address) ||
    subscriptionsOf(store, session).some(({ filter }) => has(filter));
  const matching = [...store.sessions.values()].filter(
    (session) => belongsTo(users, session) && STATES[state](session) && (wanted === '' || isFound(session)),
  );
  const compare = sessionOrder(sort);
  const last = { clientId: after, queued: afterQueued };
  const later = matching
    .map((session) => ({ clientId: session.client, queued: queuedOf(session), session }))
    .filter((key) => after === '' || compare(key, last) > 0);
  return { total: matching.length, items: firstOf(later, limit, compare).map(({ session }) => reportOf(session)) };
}

export function describeSession(
  store: SessionStore,
  { clientId, users }: MqttQuery & { readonly op: 'describe' },
): SessionDetails | null {
  const session = store.sessions.get(clientId);
  if (session === undefined || !belongsTo(users, session)) return null;
  const subscriptions = subscriptionsOf(store, session);
  return {
    ...reportOf(session),
    filters: subscriptions.map(({ filter, options }) => ({ filter, qos: options & OPTION.qos })),
  };
}
