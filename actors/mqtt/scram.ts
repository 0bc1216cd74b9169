/** MQTT 5 enhanced authentication (section 4.12) with SCRAM, at CONNECT and again later. */

import { quoteShort } from '../../src/base/text.ts';
import { type Origin, type Principal, SCRAM_MECHANISMS, type ScramMechanism } from '../../src/model/access/access.ts';
import type { Result } from '../../src/model/faults.ts';
import type { Notice, Properties } from '../../src/protocols/mqtt/packets.ts';
import { MqttError, protocolError, REASON } from '../../src/protocols/mqtt/reasons.ts';
import { decodeUtf8 } from '../../src/protocols/mqtt/wire.ts';
import type { ConnectionSecurity, SaslOutput } from '../requests/security.ts';

/** The properties of the server's next packet. With a principal, the exchange is complete. */
export interface ScramStep {
  readonly properties: Properties;
  readonly principal: Principal | undefined;
}

const ENCODER = new TextEncoder();

export class ScramLogin {
  readonly #security: ConnectionSecurity;
  readonly #origin: Origin;
  readonly #mechanism: ScramMechanism;
  #state: unknown;
  /** `verifying`: the security service has the client's last message. */
  phase: 'idle' | 'verifying' | 'challenged' = 'idle';

  /** @throws MqttError if the node does not offer the method. */
  constructor(security: ConnectionSecurity, origin: Origin, method: string) {
    const offered = security.enabled ? security.mechanisms(origin) : [];
    const methods = SCRAM_MECHANISMS.filter((mechanism) => offered.includes(mechanism));
    const mechanism = methods.find((one) => one === method);
    if (mechanism === undefined)
      throw new MqttError(
        REASON.badAuthenticationMethod,
        `the method ${quoteShort(method)} is not supported; ${methods.length > 0 ? `use ${methods.join(' or ')}` : 'leave it out'}`,
      );
    this.#security = security;
    this.#origin = origin;
    this.#mechanism = mechanism;
  }

  /** @throws MqttError if the AUTH packet is out of turn or names another method [MQTT-4.12.0-5]. */
  check({ reason, properties }: Notice): void {
    if (properties.authenticationMethod !== this.#mechanism)
      throw protocolError(`the Authentication Method of AUTH must be ${this.#mechanism}, as in CONNECT`);
    if (this.phase !== (reason === REASON.reauthenticate ? 'idle' : 'challenged'))
      throw protocolError('AUTH is out of turn');
  }

  /** Passes the client's next message on. Use it with `context.when`, and give the result to {@link advance}. */
  verify({ authenticationData }: Readonly<Properties>, done: (result: Result<SaslOutput>) => void): void {
    const message = (authenticationData && decodeUtf8(authenticationData)) ?? '';
    this.phase = 'verifying';
    this.#security.sasl({ mechanism: this.#mechanism, message, state: this.#state }, this.#origin, done);
  }

  advance({ message, state, principal }: SaslOutput): ScramStep {
    this.#state = state;
    this.phase = principal === undefined ? 'challenged' : 'idle';
    const properties = { authenticationMethod: this.#mechanism, authenticationData: ENCODER.encode(message) };
    return { properties, principal };
  }
}
