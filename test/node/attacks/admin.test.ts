/**
 * Abusive HTTP on the admin port: huge or slow headers, bodies, unknown methods and paths, long pipelines and many
 * connections. Each is rejected or closed while the node keeps serving.
 */

import { connect, type Socket } from 'node:net';
import test from 'ava';
import { CONNECTIONS_MAX, Connections } from '../../../src/admin/connections.ts';
import { MIB } from '../../../src/model/limits.ts';
import { attacks, type Bounds, SMALL, targetOf } from '../../support/attacks/target.ts';
import { sized } from '../../support/long.ts';

const target = targetOf(test);
const LINE = 'GET /health/live HTTP/1.1\r\nhost: x\r\n';
/** The admin server's timeout for a complete request header. */
const HEADER_MS_MAX = 5_000;
const KIB_64 = 'x'.repeat(65_536);

class HttpClient {
  readonly socket: Socket;
  readonly closed: Promise<void>;
  text = '';

  constructor(port: number) {
    this.socket = connect(port, '127.0.0.1').setEncoding('latin1');
    this.socket.on('data', (chunk: string) => {
      this.text += chunk;
    });
    // The server may reset the connection, which resolves `closed`.
    this.socket.on('error', () => this.socket.destroy());
    this.closed = new Promise((resolve) => this.socket.on('close', () => resolve()));
  }

  /** Sends the bytes and returns everything received until the connection closes. */
  async said(bytes: string): Promise<string> {
    this.socket.write(bytes, 'latin1');
    await this.closed;
    return this.text;
  }
}

test.serial(
  'oversized headers and paths are rejected without being read in full',
  attacks(target, SMALL, async (t, { node: { adminPort } }) => {
    const huge: readonly (readonly [string, string])[] = [
      ['one header', `${LINE}x: ${KIB_64}${KIB_64}\r\n\r\n`],
      ['many headers', LINE + 'a: b\r\n'.repeat(20_000)],
      ['a long name', `${LINE}${KIB_64}: 1\r\n\r\n`],
      ['a long path', `GET /${KIB_64} HTTP/1.1\r\nhost: x\r\n\r\n`],
    ];
    for (const [what, bytes] of huge) t.regex(await new HttpClient(adminPort).said(bytes), /^HTTP\/1\.1 431 |^$/, what);
    const endless = new HttpClient(adminPort);
    endless.socket.write(`${LINE}x: `);
    const flood = setInterval(() => endless.socket.write(KIB_64), 1);
    await endless.closed;
    clearInterval(flood);
    t.regex(endless.text, /^HTTP\/1\.1 431 |^$/);
  }),
);

test.serial(
  'request bodies are rejected without being read',
  attacks(target, SMALL, async (t, { node: { adminPort } }) => {
    for (const head of ['content-length: 1073741824', 'content-length: 9007199254740991', 'transfer-encoding: chunked'])
      for (const method of ['GET', 'POST', 'PUT']) {
        const said = await new HttpClient(adminPort).said(`${method} /metrics HTTP/1.1\r\nhost: x\r\n${head}\r\n\r\n`);
        t.regex(said, /^HTTP\/1\.1 4(05|13) /, `${method} with ${head}`);
      }
    const pouring = new HttpClient(adminPort);
    pouring.socket.write('POST /metrics HTTP/1.1\r\nhost: x\r\ncontent-length: 1073741824\r\n\r\n');
    const flood = setInterval(() => pouring.socket.write(KIB_64), 1);
    await pouring.closed;
    clearInterval(flood);
    t.true(pouring.socket.bytesWritten < 1_073_741_824);
  }),
);

test.serial(
  'unknown methods, unknown paths and malformed HTTP are rejected',
  attacks(target, SMALL, async (t, { node: { adminPort } }) => {
    for (const method of ['POST', 'PUT', 'DELETE', 'PATCH', 'TRACE', 'OPTIONS', 'PROPFIND', 'PURGE'])
      t.regex(
        await new HttpClient(adminPort).said(`${method} /metrics HTTP/1.1\r\nhost: x\r\n\r\n`),
        /^HTTP\/1\.1 405 /,
        method,
      );
    for (const path of ['/__proto__', '/constructor', '/../../etc/passwd', '/%2e%2e/', '//', '/metrics%00', '*'])
      t.regex(
        await new HttpClient(adminPort).said(`GET ${path} HTTP/1.1\r\nhost: x\r\n\r\n`),
        /^HTTP\/1\.1 40[04] /,
        path,
      );
    const noHttp = [
      '\0\0\0\0',
      'FOO /metrics HTTP/1.1\r\n\r\n',
      'GET /metrics HTTP/9.9\r\n\r\n',
      'GET / HTTP/1.1\r\n\r\n',
    ];
    const malformed = [
      'content-length: -1',
      'content-length: 1\r\ncontent-length: 2',
      'transfer-encoding: chunked, x',
      'a\0: b',
    ];
    for (const bytes of [...noHttp, ...malformed.map((sample) => `${LINE}${sample}\r\n\r\n`)]) {
      const said = await new HttpClient(adminPort).said(bytes);
      t.regex(said, /^HTTP\/1\.1 (400|413) /, JSON.stringify(bytes).slice(0, 60));
    }
    for (const how of [
      'CONNECT x:1 HTTP/1.1\r\nhost: x\r\n\r\n',
      `${LINE}upgrade: h2c\r\nconnection: upgrade, close\r\n\r\n`,
    ])
      t.regex(await new HttpClient(adminPort).said(how), /^(HTTP\/1\.1 (200|4\d\d) .*)?/, how);
  }),
);

/**
 * Millions of requests grow the main thread's young generation to its maximum: RSS is 72 MiB higher after 100 waves and
 * 79 MiB after 300.
 */
const PIPELINES: Bounds = { peakMib: 96, leftMib: 96 };

test.serial(
  'a short pipeline is served, and a long one closes the connection',
  attacks(target, PIPELINES, async (t, { node: { adminPort } }) => {
    const last = `${LINE}connection: close\r\n\r\n`;
    const short = await new HttpClient(adminPort).said(`${LINE}\r\n`.repeat(7).concat(last));
    t.is(short.match(/HTTP\/1\.1 200 /g)?.length, 8);
    const metrics = 'GET /metrics HTTP/1.1\r\nhost: x\r\n\r\n';
    for (let wave = 0; wave < sized(2, 100); wave++) {
      const long = Array.from({ length: 12 }, async (_, number) => {
        const caller = new HttpClient(adminPort);
        // The connection must close even if the client does not read.
        if (number % 2 === 0) caller.socket.pause();
        caller.socket.write(metrics.repeat(2_000));
        if (number % 2 === 0) setTimeout(() => caller.socket.resume(), 100);
        await caller.closed;
        return caller.text.match(/HTTP\/1\.1 /g)?.length ?? 0;
      });
      const responses = await Promise.all(long);
      t.true(Math.max(...responses) <= 8, responses.join());
    }
    t.is((await fetch(`http://127.0.0.1:${adminPort}/health/live`)).status, 200);
  }),
);

test.serial(
  'many idle or slow connections time out, and the port recovers',
  attacks(target, SMALL, async (t, { node: { adminPort }, memoryMib }) => {
    const limit = CONNECTIONS_MAX + new Connections(memoryMib * MIB).limits.actor;
    const connections = Array.from({ length: sized(2 * CONNECTIONS_MAX, 5_000) }, () => new HttpClient(adminPort));
    const began = performance.now();
    const slow = connections.map((caller, number) => {
      let at = 0;
      if (number % 2 === 0) return setInterval(() => caller.socket.write(LINE[at++ % LINE.length] ?? 'x'), 1_000);
      return undefined;
    });
    // When the accept backlog overflows, the kernel drops connections silently. A write makes the client notice.
    const late = setTimeout(() => {
      for (const caller of connections) if (!caller.socket.destroyed) caller.socket.write('x');
    }, 4 * HEADER_MS_MAX);
    await Promise.all(connections.map(({ closed }) => closed)).finally(() => {
      for (const timer of slow) clearInterval(timer);
      clearTimeout(late);
    });
    const tookMs = performance.now() - began;
    // Connections over the limit are closed without a response. Accepted ones get a 408.
    const taken = connections.filter(({ text }) => text.startsWith('HTTP/1.1 408 ')).length;
    const generations = 1 + Math.floor(tookMs / HEADER_MS_MAX);
    t.true(
      taken > 0 && taken <= generations * limit,
      `${taken} of ${connections.length} were accepted in ${tookMs} ms`,
    );
    t.log(`${taken} were accepted in ${tookMs.toFixed(0)} ms`);
    t.is((await fetch(`http://127.0.0.1:${adminPort}/health/ready`)).status, 200);
  }),
);
