/** The requests that administer MQTT sessions and retained messages, on whichever nodes they are. */

import type { RetainedPage, SessionDetails, SessionPage, SessionSelection } from '../model/mqtt/reports.ts';
import type { ValidateOnly } from './validate-only.ts';

export type MqttRequest =
  | ({ readonly call: 'mqttSessions' } & SessionSelection)
  | { readonly call: 'mqttSession'; readonly clientId: string }
  /** Disconnects the client, and discards its subscriptions and undelivered messages. */
  | ({ readonly call: 'deleteMqttSession'; readonly clientId: string } & ValidateOnly)
  /** `after` is the last name of the previous page. */
  | { readonly call: 'mqttRetained'; readonly filter: string; readonly after: string; readonly limit: number }
  /** Subscribers are not told. Repeat the request while the reply has `more`. A dry run counts all at once. */
  | ({ readonly call: 'deleteMqttRetained'; readonly filter: string } & ValidateOnly);

export type MqttReply =
  | ({ readonly call: 'mqttSessions' } & SessionPage)
  | { readonly call: 'mqttSession'; readonly session: SessionDetails | null }
  | { readonly call: 'deleteMqttSession'; readonly found: boolean }
  | ({ readonly call: 'mqttRetained' } & RetainedPage)
  | { readonly call: 'deleteMqttRetained'; readonly deleted: number; readonly more: boolean };
