/**
 * Checks whether an address accepts TCP connections, for startup warnings. It sends no data and does not keep the
 * process alive. It queries DNS directly, because getaddrinfo would occupy a libuv thread needed for disk writes.
 */
import { Resolver } from 'node:dns/promises';
import { connect, isIP } from 'node:net';

/** Returns null if the connection succeeds, or else the reason. */
export async function reach(host: string, port: number, msMax: number): Promise<string | null> {
  const found = isIP(host) === 0 ? await resolve(host, msMax) : { address: host };
  return 'why' in found ? found.why : connects(found.address, port, msMax);
}

type Found = { readonly address: string } | { readonly why: string };

async function resolve(name: string, msMax: number): Promise<Found> {
  // Many DNS servers do not resolve localhost.
  if (name.toLowerCase() === 'localhost') return { address: '127.0.0.1' };
  const resolver = new Resolver({ timeout: msMax, tries: 1 });
  const [four, six] = await Promise.allSettled([resolver.resolve4(name), resolver.resolve6(name)]);
  for (const result of [four, six]) {
    const address = result.status === 'fulfilled' ? result.value[0] : undefined;
    if (address !== undefined) return { address };
  }
  return { why: 'the host name could not be resolved' };
}

function connects(host: string, port: number, msMax: number): Promise<string | null> {
  return new Promise((settle) => {
    const socket = connect({ host, port });
    socket.unref();
    const end = (why: string | null): void => {
      socket.destroy();
      settle(why);
    };
    socket.setTimeout(msMax, () => end(`no response within ${msMax} ms`));
    socket.once('connect', () => end(null));
    socket.once('error', (error: NodeJS.ErrnoException) => end(error.code ?? error.message));
  });
}
