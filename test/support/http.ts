/** Helpers for tests of the admin API. */

export const basic = (user: string, password: string) => ({
  authorization: `Basic ${Buffer.from(`${user}:${password}`).toString('base64')}`,
});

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
