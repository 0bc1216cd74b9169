/** The client's side of SASL on a connection to the source. */
import type { ScramMechanism } from '../../../src/model/access/access.ts';
import type { MirrorSpec } from '../../../src/model/mirror/spec.ts';
import { saslAuthenticate } from '../../../src/protocols/kafka/calls/sasl-authenticate.ts';
import { saslHandshake } from '../../../src/protocols/kafka/calls/sasl-handshake.ts';
import type { Task } from '../../messaging/task.ts';
import { freshUuid } from '../../uuid.ts';
import { MirrorError, type MirrorHost, sourceError } from '../host.ts';
import { errorName, type KafkaConnection } from './connection.ts';

type Login = Required<NonNullable<MirrorSpec['sasl']>>;

/** The range that Kafka accepts. */
const ITERATIONS = [4_096, 16_384] as const;
/** The share of a login's lifetime for which its connection is used. */
const LIFETIME_SHARE = 0.7;

/** The source was reached, and has refused the login. */
export class LoginRefused extends MirrorError {
  /** The mechanisms that the source has instead, if it lacks the one that was tried. */
  readonly offered: readonly string[] | null;

  constructor(message: string, offered: readonly string[] | null = null) {
    super(sourceError(message).fault);
    this.offered = offered;
  }
}

/** No error repeats the broker's own message, which may name the user. */
export function* logIn(host: MirrorHost, connection: KafkaConnection, login: Login): Task {
  const { mechanism, user, password } = login;
  const { errorCode, mechanisms } = yield* connection.call(saslHandshake, { mechanism }, 1);
  if (errorCode !== 0)
    throw new LoginRefused(
      `${connection.name} does not offer ${mechanism}; it has ${mechanisms.join(', ').slice(0, 200) || 'no SASL login'}`,
      mechanisms,
    );
  function* step(message: string): Task<string> {
    const sentAt = host.context.monotonic();
    const response = yield* connection.call(saslAuthenticate, { authBytes: new TextEncoder().encode(message) });
    if (response.sessionLifetimeMs > 0) connection.usableUntil = sentAt + LIFETIME_SHARE * response.sessionLifetimeMs;
    if (response.errorCode === 0) return new TextDecoder().decode(response.authBytes);
    throw new LoginRefused(`${connection.name} refused the user or password (${errorName(response.errorCode)})`);
  }
  if (mechanism === 'PLAIN') yield* step(`\0${user}\0${password}`);
  else yield* scram(host, mechanism, login, step);
}

function* scram(
  { context, tools }: MirrorHost,
  mechanism: ScramMechanism,
  { user, password }: Login,
  step: (message: string) => Task<string>,
): Task {
  const ownNonce = freshUuid(context.random);
  const first = `n=${user.replaceAll('=', '=3D').replaceAll(',', '=2C')},r=${ownNonce}`;
  const challenge = yield* step(`n,,${first}`);
  const [, nonce = '', salt = '', count] = /^r=([^,]+),s=([^,]+),i=(\d+)/.exec(challenge) ?? [];
  const iterations = Number(count);
  if (!nonce.startsWith(ownNonce) || !(iterations >= ITERATIONS[0] && iterations <= ITERATIONS[1]))
    throw sourceError('the source sent an invalid SCRAM challenge');
  const last = `c=biws,r=${nonce}`;
  const { proof, signature } = tools.scram(mechanism, password, salt, iterations, `${first},${challenge},${last}`);
  if ((yield* step(`${last},p=${proof}`)) !== `v=${signature}`)
    throw sourceError('the source could not prove that it knows the password');
}
