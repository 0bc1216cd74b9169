/** Reports the state of a client's main connection to `onStatus` and the logger, once per change. */
import type { ClientStatus } from './connect-options.ts';
import { toError } from './errors.ts';
import type { ReconnectingConnection } from './network/reconnecting-connection.ts';

/** The connection must be established. */
export function watchStatus(connection: ReconnectingConnection, onStatus?: (status: ClientStatus) => void): void {
  const { reporter } = connection;
  const errors = reporter.sink('onStatus', undefined);
  const report = (): void => {
    const { closed, failure: error, server } = connection;
    if (closed) reporter.status('info', 'closed');
    else if (error === null) reporter.status('info', `connected to ${server}`);
    else reporter.status('warn', `disconnected from ${server}; reconnecting: ${error.message}`);
    const open: ClientStatus =
      error === null ? { state: 'connected', server } : { state: 'disconnected', server, error };
    // The callback may close the client, so it does not run inside the connection's own handlers.
    Promise.resolve<ClientStatus>(closed ? { state: 'closed' } : open)
      .then(onStatus)
      .catch((thrown) => errors.failed(toError(thrown)));
  };
  connection.onReady(report);
  connection.onEnded = report;
  connection.onReplaced = ({ message }) => reporter.status('warn', message);
  report();
}
