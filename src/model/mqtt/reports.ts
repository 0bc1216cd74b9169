/** What a queue coordinator reports about its MQTT sessions and retained messages, for `$SYS` and the admin API. */
import type { Principal } from '../access/principal.ts';

export interface SessionReport {
  readonly clientId: string;
  /** The user of its latest login, or else its creator. Absent if that is unknown. */
  readonly user?: string;
  readonly persistent: boolean;
  readonly subscriptions: number;
  readonly queued: number;
  readonly inflight: number;
  /** Unix ms. Null while connected, or if the session never expires. */
  readonly expiresAt: number | null;
  /** Null while the client is offline. */
  readonly connection: {
    readonly node: number;
    readonly address: string;
    readonly user: string;
    readonly version: string;
    readonly connectedAt: number;
  } | null;
  /** The slowest recent delivery, if it reached `mqtt.slowSubscriberMs`. */
  readonly slow: { readonly topic: string; readonly latencyMs: number } | null;
}

/** Since the coordinator started. */
export interface MqttTotals {
  /** Messages from any protocol, the bytes of their PUBLISH packets without properties, and of their payloads. */
  received: number;
  receivedBytes: number;
  receivedPayloadBytes: number;
  /** PUBLISH packets, the bytes of all packets that sessions have sent, and of the payloads. */
  sent: number;
  sentBytes: number;
  sentPayloadBytes: number;
  dropped: number;
  connections: number;
  /** Sessions. */
  expired: number;
}

/** The periods of the moving averages. */
export const LOAD_MINUTES = [1, 5, 15] as const;

export interface MqttStatistics extends Readonly<MqttTotals> {
  readonly sessions: number;
  /** Connected clients by node id. */
  readonly connected: Readonly<Record<number, number>>;
  /** The most clients that were seen in the cluster at once. Only one coordinator reports it. */
  readonly maximum: number;
  readonly subscriptions: number;
  readonly retained: number;
  readonly queued: number;
  /** Per minute, for each of {@link LOAD_MINUTES}. */
  readonly loads: Readonly<Partial<Record<keyof MqttTotals, readonly number[]>>>;
}

export interface SessionPage {
  readonly total: number;
  readonly items: readonly SessionReport[];
}

export interface SessionDetails extends SessionReport {
  readonly filters: readonly { readonly filter: string; readonly qos: number }[];
}

export const SESSION_STATES = ['all', 'connected', 'offline', 'slow'] as const;
/** A leading minus puts the most queued messages first. */
export const SESSION_SORTS = ['queued', '-queued'] as const;
export const MQTT_PAGE_MAX = 500;
export const PAYLOAD_BYTES_SHOWN = 1_024;

export interface SessionSelection {
  readonly state: (typeof SESSION_STATES)[number];
  /** Text in the client id, user, address or a subscription, in any case. */
  readonly search: string;
  /** The last client id of the previous page. */
  readonly after: string;
  /** Without it, sessions are in the order of their client ids. */
  readonly sort?: (typeof SESSION_SORTS)[number];
  /** With `sort` and `after`: the `queued` of that session. */
  readonly afterQueued?: number;
  readonly limit: number;
}

export type SessionKey = Pick<SessionReport, 'clientId' | 'queued'>;

/** Client ids break ties, so that a page can continue after any session. */
export function sessionOrder(sort: SessionSelection['sort']): (a: SessionKey, b: SessionKey) => number {
  const direction = sort === undefined ? 0 : sort === 'queued' ? 1 : -1;
  return (a, b) =>
    direction * (a.queued - b.queued) || Number(a.clientId > b.clientId) - Number(a.clientId < b.clientId);
}

/** Limits a query to the sessions of these users. Needs the feature `ownParts`, like {@link WithRightsOf}. */
interface OfUsers {
  readonly users?: readonly string[];
}

/** Limits a query to the retained messages that this user may read. */
interface WithRightsOf {
  readonly principal?: Principal;
}

export interface RetainedReport {
  readonly name: string;
  readonly qos: number;
  /** Unix ms, or null for never. */
  readonly expiresAt: number | null;
  /** This field and the next are null if the message cannot be read now. */
  readonly timestamp: number | null;
  readonly bytes: number | null;
  /** The first {@link PAYLOAD_BYTES_SHOWN} bytes, if they are UTF-8. */
  readonly payload: string | null;
}

export interface RetainedPage {
  readonly total: number;
  readonly items: readonly RetainedReport[];
}

export type MqttQuery =
  /** → {@link SessionPage} */
  | ({ readonly op: 'list' } & SessionSelection & OfUsers)
  /** → {@link SessionDetails}, or null. */
  | ({ readonly op: 'describe'; readonly clientId: string } & OfUsers)
  /** → whether there was such a session. */
  | ({ readonly op: 'deleteSession'; readonly clientId: string } & OfUsers)
  /** → {@link RetainedPage}, in the order of names. */
  | ({
      readonly op: 'listRetained';
      readonly filter: string;
      readonly after: string;
      readonly limit: number;
    } & WithRightsOf)
  /** → `deleted`, and whether there are `more`. */
  | ({ readonly op: 'deleteRetained'; readonly filter: string; readonly validateOnly?: boolean } & WithRightsOf)
  /** → {@link MqttStatistics} */
  | { readonly op: 'statistics' };
