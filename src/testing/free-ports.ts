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

async function find(count: number): Promise<number> {
  for (let attempt = 0; attempt < 500 && count <= BLOCK_PORTS; attempt++) {
    if (next + count > end && !(await claimBlock())) continue;
    const first = next;
    next += count;
    const free = await Promise.all(Array.from({ length: count }, (_, index) => isFree(first + index)));
    if (free.every(Boolean)) return first;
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
