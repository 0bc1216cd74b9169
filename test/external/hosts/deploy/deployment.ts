/** What the checks need to know about a running deployment, and helpers that its kinds share. */
import type { IncomingMessage } from 'node:http';
import { request as plainRequest } from 'node:http';
import { type RequestOptions, request as secureRequest } from 'node:https';
import { text } from 'node:stream/consumers';
import { until } from '../../../support/until.ts';

/** The address of the bridge, on which the test publishes ports. */
export const GATEWAY = '10.0.0.254';

export interface Address {
  readonly host: string;
  readonly port: number;
}
export type Listener = 'native' | 'kafka' | 'mqtt' | 'amqp' | 'rocketmq' | 'rocketmq-grpc' | 'admin';

export interface Deployment {
  readonly password: string;
  /** Absent without TLS. */
  readonly ca: string | undefined;
  /** Where a client makes its first connection. */
  addresses(listener: Listener): Address[];
  /** Whether nodes may advertise this address to such a client. */
  isPublished(address: Address): boolean;
  /** Runs a command in the first node's container. */
  exec(...command: string[]): Promise<string>;
  /** Restarts and other operations, by name. They run in order, under load. */
  readonly operations: Readonly<Record<string, () => Promise<void>>>;
}

export async function http(url: string, options: RequestOptions = {}, body?: object) {
  const response = await new Promise<IncomingMessage>((resolve, reject) => {
    const all = { agent: false, signal: AbortSignal.timeout(20_000), ...options };
    (url.startsWith('https') ? secureRequest : plainRequest)(url, all, resolve)
      .on('error', reject)
      .end(body && JSON.stringify(body));
  });
  return { status: response.statusCode as number, body: await text(response) };
}

/** Nodes and controllers take long to start on a busy machine, and refuse connections until then. */
export const waitFor = <T>(what: string, read: () => T | Promise<T>): Promise<NonNullable<T>> =>
  until(what, read, { retryErrors: true, timeoutMs: 240_000 });

export const say = (line: string): void => console.log(`${process.uptime().toFixed(0).padStart(4)} s  ${line}`);
