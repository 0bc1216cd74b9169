/** What every listener must do with clients that are silent, slow, deaf or too many, and at shutdown. */
import type { ExecutionContext } from 'ava';
import { FRAME_MS_MAX, HELLO_MS_MAX, KIB, MIB, WRITE_MS_MAX } from '../../../src/model/limits.ts';
import type { ListenerName } from '../../../src/model/listeners.ts';
import { PROTOCOLS } from './protocols.ts';

/** The client's end of a connection, above any TLS, WebSocket, QUIC or HTTP/2. */
export interface Peer {
  readonly received: number;
  readonly closed: boolean;
  write(bytes: Uint8Array): void;
  /** Like `write`, but resolves once the transport has taken the bytes. Absent where sending takes no time. */
  send?(bytes: Uint8Array): Promise<void>;
  /** Stops or resumes reading. */
  pause(paused: boolean): void;
  destroy(): void;
}

/** A node in simulated or real time. */
export interface Target {
  /** How long after its deadline a timeout may be noticed. */
  readonly lateMs: number;
  /** More than the network and the transport buffer for a client that does not read. */
  readonly buffersBytes: number;
  connect(listener: ListenerName): Promise<Peer>;
  now(): number;
  sleep(ms: number): Promise<void>;
  waitFor(what: string, condition: () => unknown, timeoutMs: number): Promise<unknown>;
  /** Whether the node has a connection actor for this client. */
  isServing(peer: Peer): Promise<boolean>;
  stop(): Promise<void>;
}

export const CONNECTIONS_MAX = 20;
const REQUEST_BYTES = 100 * KIB;
const PATIENCE_MS = 60_000;
/** A timeout starts at the node a moment before the client can know. */
const EARLY_MS = 1_000;

let clients = 0;

const lacksGreeting = (listener: ListenerName): boolean => /^(kafka|outside|rocketmq)/.test(listener);

export async function greeted(target: Target, listener: ListenerName, connected?: Peer) {
  const name = `client-${++clients}`;
  const { handshake, request } = PROTOCOLS[listener];
  const peer = connected ?? (await target.connect(listener));
  const exchange = async (bytes: Uint8Array, responseBytes: number): Promise<void> => {
    const expected = peer.received + responseBytes;
    peer.write(bytes);
    await target.waitFor(`a response on ${listener}`, () => peer.received >= expected || peer.closed, PATIENCE_MS);
    if (peer.received < expected) throw new Error(`${listener} closed a healthy connection`);
  };
  for (const step of handshake(name)) await exchange(step, 1);
  return {
    peer,
    request: (bytes = REQUEST_BYTES) => request(name, bytes),
    /** Sends this many requests at once, and waits for their responses. */
    call: (count = 1) =>
      exchange(Buffer.concat(Array(count).fill(request(name, REQUEST_BYTES))), (count - 0.5) * REQUEST_BYTES),
  };
}

/** Repeats a request in the background, and counts the bytes that have left. */
function flood(peer: Peer, bytes: Uint8Array, bytesMax: number): { sent: number } {
  const progress = { sent: 0 };
  void (async () => {
    for (; progress.sent < bytesMax && !peer.closed; progress.sent += bytes.length)
      if (peer.send) await peer.send(bytes);
      else peer.write(bytes);
  })();
  return progress;
}

/** Sends a byte every second, and returns the time until the node closes the connection. */
async function trickle(target: Target, peer: Peer, bytes: Uint8Array, timeoutMs: number): Promise<number> {
  const began = target.now();
  for (let at = 0; !peer.closed && target.now() - began < timeoutMs + target.lateMs; at++) {
    if (at < bytes.length) peer.write(bytes.subarray(at, at + 1));
    await target.sleep(1_000);
  }
  return peer.closed ? target.now() - began : Number.POSITIVE_INFINITY;
}

function assertTimeout(t: ExecutionContext, target: Target, tookMs: number, timeoutMs: number): void {
  t.true(tookMs >= timeoutMs - EARLY_MS && tookMs <= timeoutMs + target.lateMs + 1_000, `closed after ${tookMs} ms`);
}

type Case = (t: ExecutionContext, target: Target, listener: ListenerName) => Promise<void>;

const GREETING: Readonly<Record<string, Case>> = {
  async 'a handshake sent byte by byte does not extend its timeout'(t, target, listener) {
    const incomplete = Buffer.concat(PROTOCOLS[listener].handshake('x'.repeat(40)).slice(0, 2));
    const began = target.now();
    const peer = await target.connect(listener);
    await trickle(target, peer, incomplete.subarray(0, 12), HELLO_MS_MAX);
    t.true(peer.closed);
    assertTimeout(t, target, target.now() - began, HELLO_MS_MAX);
  },
};

const ANY_HANDSHAKE: Readonly<Record<string, Case>> = {
  async 'a silent client is closed if its protocol has a greeting, and otherwise served later'(t, target, listener) {
    const client = await greeted(target, listener);
    const began = target.now();
    const silent = await target.connect(listener);
    if (lacksGreeting(listener)) {
      await target.sleep(HELLO_MS_MAX + 2_000);
      await t.notThrowsAsync(greeted(target, listener, silent));
      silent.destroy();
    } else {
      await target.waitFor('the close', () => silent.closed, HELLO_MS_MAX + target.lateMs);
      assertTimeout(t, target, target.now() - began, HELLO_MS_MAX);
    }
    await client.call();
    client.peer.destroy();
  },

  async 'garbage bytes close only their own connection'(t, target, listener) {
    const client = await greeted(target, listener);
    const peer = await target.connect(listener);
    peer.write(Buffer.alloc(64 * KIB, 'fe7f80ff', 'hex'));
    await target.waitFor('the close', () => peer.closed, HELLO_MS_MAX + target.lateMs);
    await t.notThrowsAsync(client.call());
    client.peer.destroy();
  },
};

/** These wait for the handshake timeout, and may share a node. */
export const handshakesOf = (listener: ListenerName): Readonly<Record<string, Case>> => ({
  ...ANY_HANDSHAKE,
  ...(lacksGreeting(listener) ? {} : GREETING),
});

/** These wait for nothing, and may share a node. */
export const QUICK: Readonly<Record<string, Case>> = {
  async 'a flood of requests is answered in full'(t, target, listener) {
    const client = await greeted(target, listener);
    await t.notThrowsAsync(client.call(20));
    client.peer.destroy();
  },

  async 'a client that disconnects in the middle of a frame is forgotten'(t, target, listener) {
    const { peer, request } = await greeted(target, listener);
    t.true(await target.isServing(peer));
    peer.write(request().subarray(0, REQUEST_BYTES / 2));
    await target.sleep(100);
    peer.destroy();
    await t.notThrowsAsync(
      target.waitFor('the actor to stop', async () => !(await target.isServing(peer)), PATIENCE_MS),
    );
  },
};

/** These wait for the frame and write timeouts, and may share a node. */
export const SLOW: Readonly<Record<string, Case>> = {
  async 'half a frame times out, even if more bytes trickle in'(t, target, listener) {
    const { peer, request } = await greeted(target, listener);
    const bytes = request(600 * KIB);
    peer.write(bytes.subarray(0, 300 * KIB));
    assertTimeout(t, target, await trickle(target, peer, bytes.subarray(300 * KIB), FRAME_MS_MAX), FRAME_MS_MAX);
  },

  async 'a frame that arrives slowly but steadily is served'(t, target, listener) {
    const { peer, request } = await greeted(target, listener);
    const bytes = request(400 * KIB);
    const seconds = FRAME_MS_MAX / 1_000 + 5;
    // Beyond 256 KiB, a gRPC message has a deadline.
    const [first, step] = [300 * KIB, KIB];
    peer.write(bytes.subarray(0, first));
    for (let second = 0; second < seconds; second++) {
      await target.sleep(1_000);
      peer.write(bytes.subarray(first + second * step, first + (second + 1) * step));
    }
    const before = peer.received;
    peer.write(bytes.subarray(first + seconds * step));
    await target.waitFor('the response', () => peer.received > before || peer.closed, PATIENCE_MS);
    t.false(peer.closed);
    peer.destroy();
  },

  async 'a client that never reads is closed, and others are served meanwhile'(t, target, listener) {
    const [{ peer, request }, other] = [await greeted(target, listener), await greeted(target, listener)];
    const began = target.now();
    const bytes = request();
    peer.pause(true);
    const progress = flood(peer, bytes, target.buffersBytes);
    await target.sleep(1_000);
    await other.call();
    await target.sleep(WRITE_MS_MAX - 2 * EARLY_MS - (target.now() - began));
    t.true(await target.isServing(peer));
    // The timeout starts when the buffers are full, and a busy machine takes minutes to fill them.
    while (await target.isServing(peer)) {
      const { sent } = progress;
      const hasChanged = async () => progress.sent > sent || !(await target.isServing(peer));
      await target.waitFor('the close', hasChanged, 5_000 + 6 * target.lateMs);
    }
    for (const one of [peer, other.peer]) one.destroy();
  },
};

/** Needs the listener to itself. */
export async function checkLimit(t: ExecutionContext, target: Target, listener: ListenerName): Promise<void> {
  const admitted = [];
  while (admitted.length < CONNECTIONS_MAX) admitted.push(await greeted(target, listener));
  await t.throwsAsync(
    greeted(target, listener).then(({ call }) => call()),
    undefined,
    'one more is refused',
  );
  await admitted[0]?.call();
  for (const { peer } of admitted) peer.destroy();
  for (const { peer } of admitted)
    await target.waitFor('the actor to stop', async () => !(await target.isServing(peer)), PATIENCE_MS);
  (await greeted(target, listener)).peer.destroy();
}

/** Stops the node while each listener has a silent client, an idle one, one inside a frame and one that does not read. */
export async function checkShutdown(t: ExecutionContext, target: Target, listeners: readonly ListenerName[]) {
  const peers: [ListenerName, Peer][] = [];
  for (const listener of listeners) {
    const [idle, halfway, deaf] = [
      await greeted(target, listener),
      await greeted(target, listener),
      await greeted(target, listener),
    ];
    halfway.peer.write(halfway.request().subarray(0, REQUEST_BYTES / 2));
    deaf.peer.pause(true);
    for (let sent = 0; sent < 2 * MIB; sent += REQUEST_BYTES) deaf.peer.write(deaf.request());
    const silent = await target.connect(listener);
    // QUIC has no reset. A client without a stream, or with a blocked one, learns of the shutdown from its idle timeout.
    for (const peer of listener.endsWith('_quic')
      ? [idle.peer, halfway.peer]
      : [idle.peer, halfway.peer, deaf.peer, silent])
      peers.push([listener, peer]);
  }
  await target.sleep(500);
  const began = target.now();
  await target.stop();
  t.true(target.now() - began < 5_000 + target.lateMs, `stopped after ${target.now() - began} ms`);
  for (const [listener, peer] of peers) {
    peer.pause(false);
    await target.waitFor(`the close on ${listener}`, () => peer.closed, 1_000 + target.lateMs);
  }
}
