/** Describes sessions for the admin API. */
import type { MqttQuery, SessionDetails, SessionPage, SessionReport } from '../../../src/model/mqtt/reports.ts';
import { OPTION } from '../../../src/model/mqtt/topics.ts';
import { expiresAt } from './lifecycle.ts';
import type { Session, SessionStore } from './session.ts';

const VERSIONS = { 3: '3.1', 4: '3.1.1', 5: '5.0' };
const STATES = {
  all: () => true,
  connected: ({ link }: Session) => link !== null,
  offline: ({ link }: Session) => link === null,
  slow: ({ link }: Session) => link !== null && link.outbox.slow !== null,
};

function reportOf(session: Session): SessionReport {
  const outbox = session.link?.outbox ?? null;
  return {
    clientId: session.client,
    persistent: session.expiry > 0,
    subscriptions: session.subscriptionCount + (session.groups?.size ?? 0),
    queued: (session.queue?.ready ?? 0) + (outbox?.waiting ?? 0),
    inflight: outbox?.unacknowledged ?? 0,
    expiresAt: expiresAt(session),
    connection: outbox && {
      node: outbox.address.node,
      address: outbox.principal.address,
      user: outbox.principal.user,
      version: VERSIONS[outbox.encoder.version],
      connectedAt: session.peer?.connectedAt ?? outbox.connectedAt,
    },
    slow: outbox?.slow ?? null,
  };
}

const subscriptionsOf = ({ matcher }: SessionStore, session: Session) => [
  ...matcher.table.of(session),
  ...(session.groups?.values() ?? []),
];

export function listSessions(
  store: SessionStore,
  { state, search = '', after, limit }: MqttQuery & { readonly op: 'list' },
): SessionPage {
  const wanted = search.toLowerCase();
  const has = (text = ''): boolean => text.toLowerCase().includes(wanted);
  const isFound = (session: Session): boolean => {
    const { user = session.user, address } = session.link?.outbox.principal ?? {};
    return (
      has(session.client) ||
      has(user) ||
      has(address) ||
      subscriptionsOf(store, session).some(({ filter }) => has(filter))
    );
  };
  const matching = [...store.sessions.values()].filter((session) => STATES[state](session) && isFound(session));
  const later = matching.filter(({ client }) => client > after).sort((a, b) => (a.client < b.client ? -1 : 1));
  return { total: matching.length, items: later.slice(0, limit).map(reportOf) };
}

export function describeSession(store: SessionStore, clientId: string): SessionDetails | null {
  const session = store.sessions.get(clientId);
  if (session === undefined) return null;
  const subscriptions = subscriptionsOf(store, session);
  return {
    ...reportOf(session),
    filters: subscriptions.map(({ filter, options }) => ({ filter, qos: options & OPTION.qos })),
  };
}
