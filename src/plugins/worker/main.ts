/** Entry point of a plugin's process. Any uncaught error ends it, and the host starts a new one. */
import type { Message } from '../../../runtime/actor.ts';
import type { Logger } from '../../../runtime/ports.ts';
import { enforceLimits, exitWithReason } from '../../../runtime/processes/limits.ts';
import { type Ask, Broker } from '../broker.ts';
import type { FromWorker, ToWorker, WorkerOptions } from '../worker-protocol.ts';
import { SYSTEM_CLOCK } from './actor.ts';
import type { StallKeeper } from './consumer.ts';
import { importPlugin } from './definition.ts';
import { RunningPlugin } from './running-plugin.ts';

const responses = new Map<number, (response: Message) => void>();
let lastRequest = 0;
let plugin: RunningPlugin;

const send = (message: FromWorker): Promise<void> => new Promise((resolve) => process.send?.(message, () => resolve()));
const sendPong = (): Promise<void> => send({ type: 'pong', memoryBytes: process.memoryUsage.rss(), ...plugin.report });

const keeper: StallKeeper = {
  attempt: (stall) => send({ type: 'attempt', stall }),
  keep: (stalls) => void send({ type: 'stalls', stalls }),
};

const ask: Ask = (to, message) =>
  new Promise((resolve) => {
    responses.set(++lastRequest, resolve);
    void send({ type: 'ask', id: lastRequest, to, message });
  });

async function load(options: WorkerOptions): Promise<RunningPlugin> {
  const logAt = (level: keyof Logger) => (text: string) => void send({ type: 'log', level, text: String(text) });
  const log = { debug: logAt('debug'), info: logAt('info'), warn: logAt('warn'), error: logAt('error') };
  const broker = new Broker(options.node, ask);
  const environment = { options, broker, log, keeper, clock: SYSTEM_CLOCK, crash: exitWithReason };
  const { file } = options;
  if (file !== null) return new RunningPlugin(await importPlugin({ ...options, file }), environment);
  const { SchemaValidator } = await import('./schema-validator.ts');
  const validator = new SchemaValidator(broker);
  return new RunningPlugin({ definition: validator.definition, options: {} }, { ...environment, validator });
}

async function receive(message: ToWorker): Promise<unknown> {
  switch (message.type) {
    case 'load':
      // The stack of a load error shows only the module loader.
      plugin = await load(message.options).catch((error) => Promise.reject(error?.message ?? error));
      return send({ type: 'loaded', manifest: plugin.manifest });
    case 'start':
      await plugin.start(message.stalls);
      await sendPong();
      await send({ type: 'started' });
      return plugin.refreshPartitions();
    case 'stop':
      await plugin.stop();
      // Flushes the log lines of the `stop` handler.
      await sendPong();
      return process.exit();
    case 'ping':
      return sendPong();
    case 'call':
      return plugin.handle(message.call, message.bytes, (outcome) =>
        send({ type: 'outcome', id: message.id, outcome }),
      );
    case 'response':
      responses.get(message.id)?.(message.response);
      return responses.delete(message.id);
  }
}

enforceLimits();
process.on('message', (message: ToWorker) => receive(message).catch(exitWithReason));
