/** Finds free loopback ports for test nodes. */
import { randomInt } from 'node:crypto';
import { createServer } from 'node:net';

/** Below the ranges of outgoing connections and of port 0 settings, so that a killed node finds its ports free again. */
const RANGE = [10_200, 19_900] as const;
const handedOut = new Set<number>();

/** Returns the first of `count` consecutive free ports. */
export async function freePorts(count = 1): Promise<number> {
  for (let attempt = 0; attempt < 200; attempt++) {
    if (attempt === 100) handedOut.clear();
    const first = randomInt(...RANGE);
    const ports = Array.from({ length: count }, (_, index) => first + index);
    if (ports.some((port) => handedOut.has(port))) continue;
    for (const port of ports) handedOut.add(port);
    if ((await Promise.all(ports.map(isFree))).every(Boolean)) return first;
  }
  throw new Error(`found no ${count} consecutive free ports between ${RANGE[0]} and ${RANGE[1]}`);
}

function isFree(port: number): Promise<boolean> {
  return new Promise((resolve) => {
    const server = createServer((socket) => socket.destroy());
    server.once('error', () => resolve(false));
    server.listen(port, '127.0.0.1', () => server.close(() => resolve(true)));
  });
}
