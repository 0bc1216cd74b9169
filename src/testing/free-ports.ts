/**
 * Finds free loopback ports for test nodes. A port is unbound until its node starts and after it is killed, so each process
 * takes its ports from blocks of its own, which it claims by listening on one more port.
 */

import { randomInt } from 'node:crypto';
import { createServer, type Server } from 'node:net';
import { oneAtATime } from '../../runtime/platform/promises.ts';

/** Below the ranges of outgoing connections and of port 0 settings. */
const FIRST_PORT = 10_400;
const FIRST_CLAIM_PORT = 10_200;
const BLOCKS = 70;
const BLOCK_PORTS = 128;
const CLAIMS_MAX = 8;

const claims: Server[] = [];
let next = 0;
let end = 0;
const inTurn = oneAtATime();

/** Returns the first of `count` consecutive free ports. */
export const freePorts = (count = 1): Promise<number> => inTurn(() => find(count));

/** The first and the last port that a cluster may use. */
export type PortRange = readonly [first: number, last: number];

/** Like {@link freePorts}, but for a range that the caller has to itself. Each port is returned once. @throws RangeError */
export function portsIn(range: PortRange | undefined): typeof freePorts {
  if (range === undefined) return freePorts;
  const [first, last] = range;
  if (!(Number.isInteger(first) && Number.isInteger(last) && first >= 1 && first <= last && last <= 65_535))
    throw new RangeError(`ports is ${first} to ${last}; expected a first and a last port between 1 and 65535`);
  let port = first;
  return (count = 1) =>
    inTurn(async () => {
      for (; port + count - 1 <= last; port++) {
        if (!(await areFree(port, count))) continue;
        port += count;
        return port - count;
      }
      throw new RangeError(`the ports ${first} to ${last} have too few free ones`);
    });
}

async function areFree(first: number, count: number): Promise<boolean> {
  return (await Promise.all(Array.from({ length: count }, (_, index) => isFree(first + index)))).every(Boolean);
}

async function find(count: number): Promise<number> {
  for (let attempt = 0; attempt < 500 && count <= BLOCK_PORTS; attempt++) {
    if (next + count > end && !(await claimBlock())) continue;
    const first = next;
    next += count;
    if (await areFree(first, count)) return first;
  }
  throw new Error(
    `found no ${count} consecutive free ports between ${FIRST_PORT} and ${FIRST_PORT + BLOCKS * BLOCK_PORTS}`,
  );
}

async function claimBlock(): Promise<boolean> {
  const block = randomInt(BLOCKS);
  const claim = await listen(FIRST_CLAIM_PORT + block);
  if (claim === null) return false;
  if (claims.push(claim.unref()) > CLAIMS_MAX) claims.shift()?.close();
  next = FIRST_PORT + block * BLOCK_PORTS;
  end = next + BLOCK_PORTS;
  return true;
}

async function isFree(port: number): Promise<boolean> {
  const server = await listen(port);
  return server !== null && new Promise((resolve) => server.close(() => resolve(true)));
}

function listen(port: number): Promise<Server | null> {
  return new Promise((resolve) => {
    const server = createServer((socket) => socket.destroy());
    server.once('error', () => resolve(null));
    server.listen(port, '127.0.0.1', () => resolve(server));
  });
}
