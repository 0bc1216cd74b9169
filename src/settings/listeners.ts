/** Decides from the settings which listeners a node opens. */
import { LISTENERS, type Listener } from '../model/listeners.ts';
import { boolean, type Rule, setting } from './parsers.ts';

/** With `auto`, a port that is in use causes a warning instead of a failed start. */
type Enabled = boolean | 'auto';
type Values = Readonly<Record<string, unknown>>;

/** Defines `<protocol>.enabled` for a protocol whose default port may belong to another broker on the same host. */
export const optionalProtocol = (title: string): Rule<Enabled> => ({
  ...setting<Enabled>(
    `Serve ${title} clients. With auto, the node starts without the listener if its port is in use.`,
    { allowed: 'true, false or auto', parse: (given) => (given === 'auto' ? given : boolean.parse(given)) },
    'auto',
  ),
  defaultText: 'true if one of its ports is set, false in an embedded node or with another native.port, else auto',
});

export const isOptional = (settings: Values, { protocol }: Listener): boolean =>
  settings[`${protocol}.enabled`] === 'auto';

export const enabledListeners = (settings: Values): Listener[] =>
  LISTENERS.filter(
    ({ protocol, port }) =>
      settings[`${protocol}.enabled`] !== false && (port === `${protocol}.port` || settings[port] !== 0),
  );

/**
 * Resolves the default of each optional protocol. Only the primary node of a host takes default ports: two nodes that
 * start together could otherwise share one through SO_REUSEPORT.
 */
export function defaultOptionalProtocols(
  values: Map<string, unknown>,
  isDefault: (key: string) => boolean,
  isPrimary: boolean,
): void {
  for (const { protocol, port } of LISTENERS) {
    const key = `${protocol}.enabled`;
    if (port !== `${protocol}.port` || values.get(key) !== 'auto' || !isDefault(key)) continue;
    const isTaken = [...values].some(
      ([other, value]) => other !== port && /port$/i.test(other) && value === values.get(port),
    );
    if (LISTENERS.some((row) => row.protocol === protocol && !isDefault(row.port))) values.set(key, true);
    else if (!isPrimary || isTaken) values.set(key, false);
  }
}
