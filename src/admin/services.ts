/** Loads the API, the labelled metrics and the alerts on first use, which keeps them out of start-up time and idle memory. */
import type { IncomingMessage, ServerResponse } from 'node:http';
import type { AdminHost } from './broker.ts';
import { Lazy } from './lazy.ts';

const APP_PATHS = /^\/(api|assets|docs|registry)(\/|\?|$)|^\/(\?|$)/;

/** The interval between measurements of the apps, which each of their partitions extends by a millisecond. */
const APP_LIMITS_MS = 1_000;

/** What a server passes requests to. */
export type Services = Pick<AdminServices, 'start' | 'serves' | 'handle' | 'labelledMetrics' | 'close'>;

export class AdminServices {
  readonly #host: AdminHost;
  readonly #stopping = new AbortController();
  #timer: NodeJS.Timeout | undefined;
  #appsTimer: NodeJS.Timeout | undefined;
  readonly #core = new Lazy(async () => (await import('./core.ts')).createCore(this.#host, this.#stopping.signal));
  readonly #app = new Lazy(async () => (await import('./app.ts')).createApp(await this.#core.get()));

  constructor(host: AdminHost) {
    this.#host = host;
  }

  start(): void {
    const { settings } = this.#host;
    this.#limitAppsAfter(APP_LIMITS_MS);
    if (settings['alerts.enabled'])
      this.#timer = setTimeout(() => this.#runAlerts(), settings['alerts.intervalMs']).unref();
  }

  serves({ url = '' }: IncomingMessage): boolean {
    return this.#host.settings['admin.api'] && APP_PATHS.test(url);
  }

  async handle(request: IncomingMessage, response: ServerResponse): Promise<void> {
    (await this.#app.get()).routing(request, response);
  }

  /** Returns the reason instead if the request has credentials that do not allow reading them. */
  labelledMetrics(request: IncomingMessage): Promise<string | { readonly refusal: string }> {
    return this.#core.get().then(
      (core) => core.scrape(request),
      () => '',
    );
  }

  /** RabbitMQ's management API, for a port of its own. */
  management(): Services {
    const app = new Lazy(async () =>
      (await import('./rabbitmq/routes/app.ts')).createManagementApp(await this.#core.get()),
    );
    return {
      start: () => {},
      serves: ({ url = '' }) => url.startsWith('/api/'),
      handle: async (request, response) => (await app.get()).routing(request, response),
      labelledMetrics: (request) => this.labelledMetrics(request),
      close: async () => (await app.peek())?.close(),
    };
  }

  async close(): Promise<void> {
    this.#stopping.abort();
    clearTimeout(this.#timer);
    clearTimeout(this.#appsTimer);
    await (await this.#app.peek())?.close();
  }

  #limitAppsAfter(ms: number): void {
    if (!this.#stopping.signal.aborted) this.#appsTimer = setTimeout(() => this.#limitApps(), ms).unref();
  }

  async #limitApps(): Promise<void> {
    const host = this.#host;
    const startedAt = performance.now();
    let partitions = 0;
    try {
      if (host.isController()) {
        const request = { type: 'readDocuments', namespace: 'apps' };
        const response = await host.ask(host.settings.node, 'metadata-cache/0', request, 10 * APP_LIMITS_MS);
        const count = (response as { documents?: unknown[] }).documents?.length;
        // Without logins, no app can be created.
        if (count === 0 && !host.security.enabled) return;
        if (count)
          partitions = await (await import('./apps/storage.ts')).enforceStorageLimits((await this.#core.get()).broker);
      }
    } catch (error) {
      if (!this.#stopping.signal.aborted)
        host.logger.warn({ error: String(error) }, 'failed to measure the apps; retrying');
    }
    // The time that a busy node took counts towards the pause, because both add to the margin beyond a limit.
    this.#limitAppsAfter(Math.max(0, startedAt + APP_LIMITS_MS - performance.now()) + partitions);
  }

  async #runAlerts(): Promise<void> {
    const { signal } = this.#stopping;
    try {
      const core = await (this.#host.isController() ? this.#core.get() : this.#core.peek());
      await core?.alerts.run(signal);
    } catch (error) {
      if (!signal.aborted) this.#host.logger.warn({ error: String(error) }, 'failed to evaluate the alert rules');
    }
    if (!signal.aborted) this.#timer?.refresh();
  }
}
