/**
 * `ws://host` once meant port 7625, and now means port 80. So that such a URL keeps working where 7625 is a WebSocket
 * port, the client also tries that port, until one of the two has opened.
 */
import type { Clock, ServerAddress, Socket, SocketHandlers, Transport } from '../ports.ts';
import { bareUrls, PORT_DEFAULT } from './address.ts';

/** A firewall may drop the packets to the standard port instead of refusing them. */
const HEAD_START_MS = 1_000;
/** Or it may drop those to the former port, which must not hide why the standard port has failed. */
const FORMER_PORT_MS_MAX = 5_000;

export function withFormerPort(transport: Transport, clock: Clock): Transport {
  const openedByHost = new Map<string, ServerAddress>();

  function openEither(server: ServerAddress, handlers: SocketHandlers): Socket {
    const attempts = new Set<Socket>();
    const untried = [server, { ...server, port: PORT_DEFAULT }];
    let chosen: Socket | undefined;
    let failure: Error | undefined;
    const closeAllBut = (kept?: Socket): void => {
      stopTimer();
      untried.length = 0;
      for (const socket of attempts) if (socket !== kept) socket.close();
    };
    const tryNext = (): void => {
      const address = untried.shift();
      if (address === undefined) return;
      const socket: Socket = transport.open(address, {
        ...handlers,
        opened() {
          if (chosen !== undefined) return;
          chosen = socket;
          openedByHost.set(server.host, address);
          closeAllBut(socket);
          handlers.opened();
        },
        closed(error) {
          attempts.delete(socket);
          if (socket === chosen) handlers.closed(error);
          if (chosen !== undefined) return;
          // The error that helps is that of the port which the URL names.
          if (address === server) {
            failure = error;
            stopTimer();
            stopTimer = clock.after(FORMER_PORT_MS_MAX, () => closeAllBut());
          }
          tryNext();
          if (attempts.size > 0) return;
          stopTimer();
          handlers.closed(failure);
        },
      });
      attempts.add(socket);
    };
    let stopTimer = clock.after(HEAD_START_MS, tryNext);
    tryNext();
    return { write: (chunks) => chosen?.write(chunks) ?? false, close: () => closeAllBut() };
  }

  return {
    open(server, handlers) {
      const address = bareUrls.has(server) ? openedByHost.get(server.host) : server;
      return address === undefined ? openEither(server, handlers) : transport.open(address, handlers);
    },
  };
}
