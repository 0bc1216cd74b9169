/** Conformance suite for the real and simulated networks, and deliberately broken networks that it must reject. */
import test from 'ava';
import { PORTS_CAN_BE_SHARED } from '../../../runtime/net/listener.ts';
import type { Network, Socket, SocketHandlers } from '../../../runtime/ports.ts';
import { networkClauses } from '../../support/conformance/network-clauses.ts';
import { firstBroken, type PortsWorld, registerSuite, simulatedWorld } from '../../support/conformance/worlds.ts';

/** The checks that each implementation skips, with the reason. */
const unsupported: Readonly<Record<string, ReadonlyMap<string, string>>> = PORTS_CAN_BE_SHARED
  ? {}
  : {
      Node: new Map([
        ['a shared port spreads connections over its listeners', `${process.platform} does not balance shared ports`],
      ]),
    };

registerSuite(networkClauses, unsupported);

/** Overrides that inject a bug into a network, its sockets or their handlers. */
interface Defect {
  socket?(socket: Socket): Partial<Socket>;
  handlers?(handlers: SocketHandlers): SocketHandlers;
  network?(network: Network): Partial<Network>;
}

const defects: Readonly<Record<string, Defect>> = {
  'writes that complete synchronously': {
    socket: (socket) => ({
      write: (views, done) => {
        socket.write(views, () => {});
        done(null);
      },
    }),
  },
  'writes without back-pressure': {
    socket: (socket) => ({
      write: (views, done) => {
        socket.write(views, () => {});
        queueMicrotask(() => done(null));
      },
    }),
  },
  'views in the wrong order': {
    socket: (socket) => ({ write: (views, done) => socket.write(views.toReversed(), done) }),
  },
  'a pause that has no effect': { socket: () => ({ pause: () => {} }) },
  'an end that drops what was written': { socket: (socket) => ({ end: () => socket.destroy() }) },
  'a duplicate close event': {
    handlers: (handlers) => ({
      data: (chunk) => handlers.data(chunk),
      closed: (reason) => {
        handlers.closed(reason);
        handlers.closed(reason);
      },
    }),
  },
  'duplicated data': {
    handlers: (handlers) => ({
      data: (chunk) => {
        handlers.data(chunk);
        handlers.data(chunk);
      },
      closed: (reason) => handlers.closed(reason),
    }),
  },
  'ports that are never shared': {
    network: (network) => ({
      listen: (options, accept, done) => network.listen({ ...options, shared: false }, accept, done),
    }),
  },
  'listeners that stay open': {
    network: (network) => ({
      listen: (options, accept, done) =>
        network.listen(options, accept, (error, listening) =>
          listening === undefined ? done(error) : done(null, { ...listening, close: (closed) => setImmediate(closed) }),
        ),
    }),
  },
};

function withDefect(defect: Defect): PortsWorld {
  const world = simulatedWorld();
  const { network } = world;
  const changed = (socket: Socket): Socket =>
    new Proxy(socket, {
      get(target, name: keyof Socket) {
        const member = defect.socket?.(socket)[name] ?? target[name];
        return typeof member === 'function' ? member.bind(target) : member;
      },
    });
  const around = defect.handlers ?? ((handlers: SocketHandlers) => handlers);
  const plain: Network = {
    listen: (options, accept, done) =>
      (defect.network?.(network).listen ?? network.listen.bind(network))(
        options,
        (socket) => around(accept(changed(socket))),
        done,
      ),
    connect: (host, port, handlers, done) =>
      network.connect(host, port, around(handlers), (error, socket) =>
        socket === undefined ? done(error) : done(null, changed(socket)),
      ),
  };
  return { ...world, network: plain };
}

test('the suite accepts an unmodified network behind the proxy', async (t) => {
  t.is(await firstBroken(networkClauses, () => withDefect({})), null);
});
for (const [name, defect] of Object.entries(defects)) {
  test(`the suite detects ${name}`, async (t) => {
    t.not(await firstBroken(networkClauses, () => withDefect(defect)), null);
  });
}
