/** Names the sessions and shared subscriptions of this coordinator that match a stored message, for a trace. */
import type { StoredMessage } from '../../../src/model/message.ts';
import type { IndexedQueueRef } from '../../../src/model/queues/queue.ts';
import { oneOfStates, type Whereabouts } from '../../../src/model/queues/trace.ts';
import { HEADER, qosOf } from '../../../src/protocols/mqtt/records.ts';
import { headerText } from '../../../src/records/properties.ts';
import type { Addressee } from '../../queue-coordinator/extension.ts';
import { isKeptOut } from './app-isolation.ts';
import type { Environment } from './environment.ts';
import type { Session, SessionStore } from './session.ts';
import type { Sources } from './sources.ts';

const AT_QOS_0: Whereabouts = { state: 'unknown', reason: 'deliveries at QoS 0 are not recorded' };
const NOT_PERSISTENT: Whereabouts = {
  state: 'unknown',
  reason: 'deliveries to a session that ends with its connection are not recorded',
};

export function* addresseesOf(
  environment: Environment,
  store: SessionStore,
  sources: Sources,
  message: StoredMessage,
): Generator<Addressee> {
  const { topic, key, headers, timestamp } = message;
  const prefix = sources.prefixOf(topic);
  const name = prefix === undefined ? null : sources.nameOf(prefix, key);
  if (name === null) return;
  const publisher = store.sessions.get(headerText(headers, HEADER.clientId) ?? '');
  for (const { subscriber, qos: granted } of [...store.matcher.match(name.levels, publisher)]) {
    const { queue, accountedSince: since } = subscriber;
    const qos = Math.min(granted, qosOf(headers));
    if (!('client' in subscriber)) {
      const recipient = {
        kind: 'mqtt-shared',
        name: (queue?.ref as IndexedQueueRef | undefined)?.scope ?? '',
      } as const;
      yield { recipient, queue, since, ...(qos === 0 && { otherwise: AT_QOS_0 }) };
      continue;
    }
    const { client, persistent } = subscriber as Session;
    const addressee = { recipient: { kind: 'mqtt-session', name: client }, queue, since, isRecreated: true } as const;
    if (isKeptOut(environment, subscriber as Session, topic, name.text))
      yield { ...addressee, otherwise: oneOfStates(['skipped', 'acknowledged']) };
    else if (qos === 0) yield { ...addressee, otherwise: AT_QOS_0 };
    else if (qos === 1 && !persistent) yield { ...addressee, otherwise: NOT_PERSISTENT };
    else if (timestamp <= since)
      yield { ...addressee, otherwise: oneOfStates(['acknowledged', 'dropped', 'expired', 'skipped']) };
    else yield queue === null ? { ...addressee, otherwise: { state: 'acknowledged' } } : addressee;
  }
}
