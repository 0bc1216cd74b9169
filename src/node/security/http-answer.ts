/** Reads the answer of an HTTP login service. It understands the answers that EMQX's HTTP authenticator expects. */
import type { Identity, LoginRule } from '../../model/access/access.ts';

const ACTIONS: Readonly<Record<string, LoginRule['action']>> = { publish: 'write', subscribe: 'read', all: 'all' };
/** The service has seen the client id, so its consent covers it. */
export const OWN_CLIENT_ID = { action: 'read', type: 'mqttClient', name: '%c' };
const EVERY_NAME = { action: 'all', type: 'mqtt', name: '*' };

type Fields = Readonly<Record<string, unknown>>;

function fromAcl(entry: Fields, index: number): object {
  const { permission, action, topic, ...rest } = entry ?? {};
  const [extra] = Object.keys(rest);
  if (extra !== undefined) throw new Error(`acl entry ${index + 1}: ${extra} is not supported`);
  if (typeof topic !== 'string' || topic === '*' || topic.startsWith('eq '))
    throw new Error(`acl entry ${index + 1}: topic must be an MQTT topic filter`);
  if (!Object.hasOwn(ACTIONS, String(action)))
    throw new Error(`acl entry ${index + 1}: action must be publish, subscribe or all`);
  return { effect: permission, action: ACTIONS[String(action)], type: 'mqtt', name: topic };
}

function listOf(fields: Fields, key: string): Fields[] {
  const list = fields[key] ?? [];
  if (!Array.isArray(list)) throw new Error(`${key} must be a list`);
  return list;
}

/**
 * @param user the name that the client has claimed.
 * @returns null if the service does not accept the client.
 * @throws Error if the answer is not valid.
 */
export function identityIn(status: number, body: string, user: string): Identity | null {
  if (status === 401 || status === 403) return null;
  if (status !== 200 && status !== 204) throw new Error(`the status is ${status}`);
  const fields: Fields = status === 204 ? { result: 'allow' } : (JSON.parse(body.trim()) ?? {});
  if (fields.result === 'deny' || fields.result === 'ignore') return null;
  if (fields.result !== 'allow') throw new Error('result must be allow, deny or ignore');
  const expiresAt = fields.expiresAt ?? (fields.expire_at == null ? undefined : Number(fields.expire_at) * 1_000);
  if (expiresAt !== undefined && !Number.isFinite(expiresAt)) throw new Error('the expiry must be a number');
  const rules = [
    ...(fields.is_superuser === true ? [EVERY_NAME] : []),
    ...listOf(fields, 'rules'),
    ...listOf(fields, 'acl').map(fromAcl),
    OWN_CLIENT_ID,
  ];
  // The caller validates the name and the rules, as it does those of a plugin.
  return { user: fields.user ?? user, rules, ...(expiresAt !== undefined && { expiresAt }) } as unknown as Identity;
}
