/** Describes sessions for the admin API. */
import type { MqttQuery, SessionPage, SessionReport } from '../../../src/model/mqtt/reports.ts';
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
    persistent: session.persistent,
    subscriptions: session.subscriptionCount + (session.groups?.size ?? 0),
    queued: (session.queue?.ready ?? 0) + (outbox?.waiting ?? 0),
    inflight: outbox?.unacknowledged ?? 0,
    expiresAt: expiresAt(session),
    connection: outbox && {
      node: outbox.address.node,
      address: outbox.principal.address,
      user: outbox.principal.user,
      version: VERSIONS[outbox.encoder.version],
      connectedAt: outbox.connectedAt,
    },
    slow: outbox?.slow ?? null,
  };
}

export function listSessions(
  { sessions }: SessionStore,
  { state, after, limit }: MqttQuery & { readonly op: 'list' },
): SessionPage {
  const matching = [...sessions.values()].filter(STATES[state]);
  const later = matching.filter(({ client }) => client > after).sort((a, b) => (a.client < b.client ? -1 : 1));
  return { total: matching.length, items: later.slice(0, limit).map(reportOf) };
}

export function describeSession({ sessions, matcher }: SessionStore, clientId: string): object | null {
  const session = sessions.get(clientId);
  if (session === undefined) return null;
  const subscriptions = [...matcher.table.of(session), ...(session.groups?.values() ?? [])];
  return {
    ...reportOf(session),
    filters: subscriptions.map(({ filter, options }) => ({ filter, qos: options & OPTION.qos })),
  };
}
