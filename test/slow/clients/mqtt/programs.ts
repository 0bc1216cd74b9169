/** Runs the servers that the MQTT checks put beside Callboard, and connects clients to either. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { chmodSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { connect } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { connectAsync, type IClientOptions, type MqttClient } from 'mqtt';
import { until } from '../../../support/until.ts';

/** A temporary folder, with the programs and clients of one check. */
export class Workshop {
  readonly folder = mkdtempSync(join(tmpdir(), 'callboard-mqtt-'));
  readonly #cleanUps: (() => unknown)[] = [() => rmSync(this.folder, { recursive: true })];

  /** Mosquitto gives up root's rights, and must still read the file. */
  file(name: string, lines: readonly string[]): string {
    chmodSync(this.folder, 0o755);
    writeFileSync(join(this.folder, name), lines.map((line) => `${line}\n`).join(''));
    return join(this.folder, name);
  }

  /** Resolves once the program listens on the port. */
  async serve(port: number, program: string, ...args: string[]): Promise<void> {
    const env = { ...process.env, PATH: `${process.env.PATH}:/usr/sbin` };
    const child = spawn(program, args, { env, stdio: 'ignore' });
    const ended = once(child, 'close');
    this.finally(() => child.kill('SIGKILL') && ended);
    const listens = async () => {
      const socket = connect(port, '127.0.0.1');
      return once(socket, 'connect').then(() => socket.destroy());
    };
    await Promise.race([
      until(`${program} to listen`, listens, { retryErrors: true, timeoutMs: 120_000 }),
      ended.then(([code]) => Promise.reject(new Error(`${program} exited with ${code}`))),
    ]);
  }

  /** `received` has every message as `name=payload`, with `!` after a retained one. */
  async client(port: number, options: IClientOptions = {}): Promise<MqttClient & { received: string[] }> {
    const client = await connectAsync(
      `${options.protocol ?? 'mqtt'}://127.0.0.1:${port}`,
      { reconnectPeriod: 0, ...options },
      false,
    );
    const received: string[] = [];
    client.on('message', (name, payload, { retain }) => received.push(`${name}=${payload}${retain ? '!' : ''}`));
    client.on('error', (error) => received.push(String(error)));
    this.finally(() => client.endAsync(true));
    return Object.assign(client, { received });
  }

  finally(cleanUp: () => unknown): void {
    this.#cleanUps.unshift(cleanUp);
  }

  async close(): Promise<void> {
    for (const cleanUp of this.#cleanUps) await cleanUp();
  }
}
