/** The rights that an MQTT topic name or filter requires. */
import type { Authorizer, Principal } from '../../src/model/access.ts';
import type { Fault } from '../../src/model/faults.ts';
import { type Mapping, mappingOf } from '../../src/model/mqtt/mapping.ts';

/** A name under a mapped prefix also needs the right on its topic. Wider filters are checked again per delivery. */
export function authorizeName(
  security: Authorizer,
  principal: Principal,
  action: 'read' | 'write',
  name: string,
  mappings: readonly Mapping[],
): Fault | null {
  const denial = security.authorize(principal, action, { type: 'mqtt', name });
  const mapping = mappingOf(mappings, name);
  if (denial !== null || mapping === undefined || mapping.prefix === '') return denial;
  return security.authorize(principal, action, { type: 'topic', name: mapping.topicName });
}
