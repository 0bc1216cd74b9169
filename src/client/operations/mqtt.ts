/** The operations on MQTT sessions and retained messages. */
import { type Impact, NO_IMPACT } from '../../model/operations/impact.ts';
import { countText } from '../../model/operations/impact-text.ts';
import type { Client } from '../client.ts';
import { dropping, type Run, tryImpact, validating } from './operation.ts';

/** Returns null if there is no such session. */
export async function deleteSession(client: Client, clientId: string, run: Run): Promise<Impact | null> {
  const impact = await tryImpact(run, async (limits) => {
    const { session } = await client.call({ call: 'mqttSession', clientId }, limits);
    if (session === null) return NO_IMPACT;
    const { queued, inflight, subscriptions, connection } = session;
    const note = `It loses ${countText(subscriptions, 'subscription')}${connection ? ', and its client is disconnected' : ''}.`;
    return dropping({ kind: 'mqtt session', name: clientId }, queued + inflight, note);
  });
  const { found } = await client.call({ call: 'deleteMqttSession', clientId, ...validating(run) }, run.limits);
  return found ? impact : null;
}

export async function deleteRetained(client: Client, filter: string, run: Run): Promise<Impact> {
  for (let deleted = 0; ; ) {
    const step = await client.call({ call: 'deleteMqttRetained', filter, ...validating(run) }, run.limits);
    deleted += step.deleted;
    if (!step.more) return { ...NO_IMPACT, deleted };
  }
}
