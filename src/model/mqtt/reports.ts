/** What a queue coordinator reports about its MQTT sessions, for `$SYS` and the admin API. */

export interface SessionReport {
  readonly clientId: string;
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

export interface MqttStatistics {
  readonly sessions: number;
  /** Connected clients by node id. */
  readonly connected: Readonly<Record<number, number>>;
  readonly subscriptions: number;
  readonly retained: number;
  /** Messages since the coordinator started. */
  readonly received: number;
  readonly sent: number;
}

export interface SessionPage {
  readonly total: number;
  readonly items: readonly SessionReport[];
}

export type MqttQuery =
  /** → {@link SessionPage}, in the order of client ids. */
  | {
      readonly op: 'list';
      readonly state: 'all' | 'connected' | 'offline' | 'slow';
      readonly after: string;
      readonly limit: number;
    }
  /** → a {@link SessionReport} with its `filters`, or null. */
  | { readonly op: 'describe'; readonly clientId: string }
  /** → {@link MqttStatistics} */
  | { readonly op: 'statistics' };
