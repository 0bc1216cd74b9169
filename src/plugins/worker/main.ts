/** Entry point of the process of one plugin, or of several built-in ones. An error outside the handlers ends it, and the host starts a new one. */
import type { Message } from '../../../runtime/actor.ts';
import { brokerTime } from '../../../runtime/platform/broker-now.ts';
import type { Logger } from '../../../runtime/ports.ts';
import {
  enforceLimits,
  exitWithReason,
  reasonOf,
  saveCompiled,
  setMemoryShares,
} from '../../../runtime/processes/limits.ts';
import { collectBuffers, ownThread } from '../../../runtime/threads/collector.ts';
import { type Ask, Broker } from '../broker.ts';
import type { FromWorker, OfTenant, Suspect, ToWorker, WorkerOptions } from '../worker-protocol.ts';
import { SYSTEM_CLOCK } from './actor.ts';
import { digestOf, recordCode } from './code.ts';
import type { StallKeeper } from './consumer.ts';
import { type Configured, importPlugin } from './definition.ts';
import { isUnheardEvent, strayErrors } from './handler-failures.ts';
import { RunningPlugin } from './running-plugin.ts';

const tenants = new Map<number | undefined, Tenant>();
/** Memory returns to the system slowly, so the limit stays when a tenant leaves. */
let tenantsMax = 0;

class Tenant {
  /** Undefined if the plugin has the process to itself. */
  readonly #id: number | undefined;
  readonly #responses = new Map<number, (response: Message) => void>();
  #lastRequest = 0;
  #loading: Promise<unknown> | undefined;
  #plugin!: RunningPlugin;
  #isStopping = false;
  #digest: string | undefined;
  #checking: Promise<void> | undefined;

  constructor(id: number | undefined) {
    this.#id = id;
  }

  readonly crash = (error: unknown): void => {
    if (this.#id === undefined) exitWithReason(error);
    else void this.#send({ type: 'crashed', reason: reasonOf(error) });
  };

  async receive(message: ToWorker): Promise<unknown> {
    switch (message.type) {
      case 'load':
        this.#loading = this.#load(message.options).then(
          (plugin) => {
            this.#plugin = plugin;
            return this.#send({
              type: 'loaded',
              manifest: { ...plugin.manifest, ...(this.#digest && { digest: this.#digest }) },
            });
          },
          // The stack of a load error shows only the module loader.
          (error) => this.#leave(reasonOf(error?.message ?? error)),
        );
        return this.#loading;
      case 'start':
        this.#checking = this.#plugin.checkStores();
        await this.#checking;
        if (this.#isStopping) return;
        await (message.isTrial ? this.#plugin.actor.start() : this.#plugin.start(message.stalls, message.waits));
        await this.#sendPong();
        await this.#send({ type: 'started' });
        return message.isTrial || this.#plugin.refreshPartitions();
      case 'activate':
        await this.#plugin.start([]);
        await this.#send({ type: 'started' });
        return this.#plugin.refreshPartitions();
      case 'stop':
        return this.#isStopping || this.#stop();
      case 'ping':
        this.#plugin.checkOtherNodes();
        return this.#sendPong();
      case 'call':
        // A message from another plugin or node must queue behind the `start` handler.
        if (message.call.kind === 'deliver') await this.#checking;
        return this.#plugin.handle(message.call, message.bytes, (outcome) =>
          this.#send({ type: 'outcome', id: message.id, outcome }),
        );
      case 'response':
        this.#responses.get(message.id)?.(message.response);
        return this.#responses.delete(message.id);
    }
  }

  async #load(options: WorkerOptions): Promise<RunningPlugin> {
    const logAt = (level: keyof Logger) => (text: string) =>
      void this.#send({ type: 'log', level, text: String(text) });
    const log = { debug: logAt('debug'), info: logAt('info'), warn: logAt('warn'), error: logAt('error') };
    const keeper: StallKeeper = {
      attempt: (stall) => this.#send({ type: 'attempt', stall }),
      keep: (stalls) => void this.#send({ type: 'stalls', stalls }),
    };
    const ask: Ask = (to, message) =>
      new Promise((resolve) => {
        this.#responses.set(++this.#lastRequest, resolve);
        void this.#send({ type: 'ask', id: this.#lastRequest, to, message });
      });
    const broker = new Broker(options.node, ask, options.isStandalone);
    const announce = (suspect: Suspect | null) => this.#send({ type: 'suspect', suspect });
    const environment = { options, broker, log, keeper, announce, clock: SYSTEM_CLOCK, crash: this.crash };
    const { file } = options;
    if (file !== null) return new RunningPlugin(await this.#import({ ...options, file }), environment);
    const { SchemaValidator } = await import('./schema-validator.ts');
    const validator = new SchemaValidator(broker);
    return new RunningPlugin({ definition: validator.definition, options: {} }, { ...environment, validator });
  }

  async #import(options: WorkerOptions & { file: string }): Promise<Configured> {
    if (options.isBuiltIn) return importPlugin(options);
    const finishRecording = recordCode(options.file, options.pinned);
    try {
      return await importPlugin(options);
    } finally {
      const code = finishRecording();
      this.#digest = digestOf(code);
      await this.#send({ type: 'code', code });
    }
  }

  async #stop(): Promise<void> {
    this.#isStopping = true;
    await this.#loading;
    if (!tenants.has(this.#id)) return;
    await this.#plugin.stop();
    // Flushes the log lines of the `stop` handler.
    await this.#sendPong();
    this.#leave();
  }

  #leave(reason?: string): void {
    tenants.delete(this.#id);
    saveCompiled();
    if (this.#id !== undefined) void this.#send({ type: 'left', reason });
    else if (reason === undefined) process.exit();
    else exitWithReason(reason);
  }

  #sendPong(): Promise<void> {
    const memoryBytes = Math.round(process.memoryUsage.rss() / tenants.size);
    return this.#send({ type: 'pong', memoryBytes, ...this.#plugin.report });
  }

  #send(message: FromWorker): Promise<void> {
    return new Promise((resolve) => process.send?.({ ...message, tenant: this.#id }, () => resolve()));
  }
}

// An emitter without a listener for its error is mostly a broken connection, which only a restart opens again.
enforceLimits((error) => (isUnheardEvent(error) ? exitWithReason : (strayErrors.getStore() ?? exitWithReason))(error));
process.on('unhandledRejection', (error) => {
  const report = strayErrors.getStore();
  if (report !== undefined) report(error);
  // A plugin may have a listener of its own.
  else if (process.listenerCount('unhandledRejection') === 1) exitWithReason(error);
});
ownThread();
process.on('message', collectBuffers);
process.on('message', (message: OfTenant<ToWorker>) => {
  if ('time' in message) brokerTime().restore(message.time);
  if (message.type === 'load') {
    tenants.set(message.tenant, new Tenant(message.tenant));
    tenantsMax = Math.max(tenantsMax, tenants.size);
    setMemoryShares(tenantsMax);
  }
  const tenant = tenants.get(message.tenant);
  void tenant?.receive(message).catch(tenant.crash);
});
