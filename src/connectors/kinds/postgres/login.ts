/**
 * Enforces `channel_binding=require` and `require_auth`, as libpq's `check_expected_areq` does. The `pg` package answers
 * whichever login the server asks for, so the server's messages are checked before the package sees them.
 */
import type { Client } from 'pg';
import type { UrlParameters } from './url.ts';

/** The package's events for the server's requests, and the names that `require_auth` has for them. */
const METHODS: ReadonlyMap<unknown, string> = new Map([
  ['authenticationCleartextPassword', 'password'],
  ['authenticationMD5Password', 'md5'],
  ['authenticationSASL', 'scram-sha-256'],
]);
const BOUND_MECHANISM = 'SCRAM-SHA-256-PLUS';

/** Call it before the client connects. */
export function guardLogin({ connection }: Client, parameters: UrlParameters, usesTls: boolean): void {
  const listed = parameters.require_auth?.split(',');
  const allows = (method: string): boolean =>
    listed === undefined || (listed[0]?.startsWith('!') ? !listed.includes(`!${method}`) : listed.includes(method));
  const mustBind = parameters.channel_binding === 'require';
  let isComplete = false;
  let hasFailed = false;

  function problemOf(event: unknown, message: { mechanisms?: string[] } | undefined): string | undefined {
    const method = METHODS.get(event);
    if (method !== undefined) {
      if (!allows(method)) return `the server asks for a login with ${method}, which require_auth does not allow`;
      if (mustBind && !usesTls) return 'channel_binding is require, but the connection has no TLS';
      if (mustBind && !message?.mechanisms?.includes(BOUND_MECHANISM))
        return `channel_binding is require, but the server asks for a login with ${method} instead of ${BOUND_MECHANISM}`;
      isComplete = event !== 'authenticationSASL';
    }
    // The package reports an error if the server's proof in this message is wrong.
    if (event === 'authenticationSASLFinal') isComplete = true;
    if (isComplete || (event !== 'authenticationOk' && event !== 'readyForQuery')) return undefined;
    if (mustBind) return 'channel_binding is require, but the server has not completed a login';
    return allows('none') ? undefined : 'the server has not completed a login, which require_auth demands';
  }

  const emit = connection.emit.bind(connection);
  let isReady = false;
  connection.emit = (event, ...values) => {
    // After a failed login, the package would go on to handle the messages that it has already received.
    if (hasFailed && event !== 'end') return false;
    const problem = problemOf(event, values[0]);
    if (problem === undefined && (isReady || event !== 'error')) {
      isReady ||= event === 'readyForQuery';
      return emit(event, ...values);
    }
    hasFailed = true;
    connection.stream.destroy();
    return emit('error', problem === undefined ? values[0] : new Error(problem));
  };
}
