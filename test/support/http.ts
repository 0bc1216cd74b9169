/** Helpers for tests of the admin API. */
import { existsSync } from 'node:fs';
import { delimiter, join } from 'node:path';
import { setTimeout } from 'node:timers/promises';

export const basic = (user: string, password: string) => ({ authorization: `Basic ${btoa(`${user}:${password}`)}` });

export type ApiClient = ReturnType<typeof apiClient>;

/** A route is a method and a path under /api/v1, as in `GET /topics`. */
export function apiClient(url: string, headers: Record<string, string> = {}) {
  async function attempt(route: string, body?: unknown) {
    const [method = '', path] = route.split(' ');
    const response = await fetch(`${url}/api/v1${path}`, { method, headers, body: JSON.stringify(body) });
    return { status: response.status, body: JSON.parse((await response.text()) || 'null') };
  }
  /** Returns the body of a success, and throws otherwise. */
  async function call(route: string, body?: unknown) {
    const response = await attempt(route, body);
    if (response.status >= 300) throw new Error(`${route}: ${response.status} ${JSON.stringify(response.body)}`);
    return response.body;
  }
  const metrics = async (): Promise<string> => (await fetch(`${url}/metrics`, { headers })).text();
  const send = (topic: string, values: readonly unknown[]) =>
    call(`POST /topics/${topic}/messages`, { messages: values.map((value) => ({ value })) });
  return Object.assign(call, { url, attempt, metrics, send });
}

/** Polls until the condition holds. An exception counts as "not yet". */
export async function eventually(what: string, condition: () => Promise<unknown>): Promise<void> {
  let cause: unknown;
  for (const deadline = Date.now() + 90_000; Date.now() < deadline; await setTimeout(200)) {
    try {
      if (await condition()) return;
    } catch (error) {
      cause = error;
    }
  }
  throw new Error(`timed out waiting for ${what}`, { cause });
}

/** Finds a program on the PATH. REQUIRE_<NAME> makes its absence an error. */
export function findProgram(name: string): string | undefined {
  const path = process.env.PATH?.split(delimiter)
    .map((folder) => join(folder, name))
    .find(existsSync);
  if (path === undefined && process.env[`REQUIRE_${name.toUpperCase()}`]) throw new Error(`${name} is not installed`);
  return path;
}
