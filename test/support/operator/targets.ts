/** The systems that the connectors write to. All seeds of a run share one PostgreSQL and one Mosquitto. */
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import { tmpdir, userInfo } from 'node:os';
import { join } from 'node:path';
import { Server } from '../connectors/peers.ts';
import { freePort } from '../node.ts';
import { Postgres } from '../postgres.ts';

export interface Targets extends AsyncDisposable {
  readonly postgres: Postgres;
  readonly mosquittoPort: number;
}

export async function startTargets(): Promise<Targets> {
  const [folder, port] = [mkdtempSync(join(tmpdir(), 'callboard-peer-')), await freePort()];
  const lines = [`user ${userInfo().username}`, `listener ${port} 127.0.0.1`, 'allow_anonymous true'];
  writeFileSync(join(folder, 'conf'), [...lines, 'max_queued_messages 0', 'set_tcp_nodelay true', ''].join('\n'));
  const mosquitto = new Server(port, ['mosquitto', '-c', join(folder, 'conf')]);
  const [postgres] = await Promise.all([Postgres.start(), mosquitto.start()]);
  return {
    postgres,
    mosquittoPort: port,
    async [Symbol.asyncDispose]() {
      await Promise.all([mosquitto.stop(), postgres[Symbol.asyncDispose]()]);
      rmSync(folder, { recursive: true, force: true });
    },
  };
}

/** A relay to a loopback port, so that one seed can lose a target that others go on using. */
export class Link {
  port = 0;
  readonly #sockets = new Set<Socket>();
  readonly #server = createServer((near) => this.#accept(near));
  readonly #targetPort: number;
  #refuseAfterMs: number | null = null;

  constructor(targetPort: number) {
    this.#targetPort = targetPort;
  }

  async open(): Promise<this> {
    await once(this.#server.listen(0, '127.0.0.1'), 'listening');
    this.port = (this.#server.address() as AddressInfo).port;
    return this;
  }

  /** Breaks all connections. New ones get no answer, and are closed after the given time. */
  cut(refuseAfterMs = 0): void {
    this.#refuseAfterMs = refuseAfterMs;
    for (const socket of this.#sockets) socket.destroy();
  }

  mend(): void {
    this.#refuseAfterMs = null;
  }

  close(): void {
    this.cut();
    this.#server.close();
  }

  #accept(near: Socket): void {
    near.on('error', () => {});
    if (this.#refuseAfterMs !== null) return void setTimeout(() => near.destroy(), this.#refuseAfterMs).unref();
    const far = connect(this.#targetPort, '127.0.0.1').on('error', () => {});
    for (const socket of [near, far])
      this.#sockets.add(
        socket.setNoDelay().on('close', () => {
          this.#sockets.delete(socket);
          near.destroy();
          far.destroy();
        }),
      );
    near.pipe(far).pipe(near);
  }
}
