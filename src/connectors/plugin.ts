/** The plugin that runs one connector. Its options hold the definition as it was written. */
import { type ConnectorTest, namesOfConnector } from '../model/components/connectors.ts';
import { type ActorContext, definePlugin, type Plugin } from '../plugins/index.ts';
import type { Settings } from '../settings/settings.ts';
import { readDefinition } from './definition.ts';
import { dryRun } from './dry-run.ts';
import { Engine } from './engine.ts';
import { redeliveryOf, runSource } from './inbound.ts';
import type { Sink } from './kind.ts';
import { openWriter } from './outbound.ts';

export interface ConnectorOptions {
  readonly name: string;
  readonly definition: unknown;
  readonly settings: Settings;
  /** Makes the plugin try its rule, send the results to {@link TESTER}, and do nothing else. */
  readonly test?: ConnectorTest;
}

type Members = Partial<Plugin<never, ConnectorOptions>>;

const TESTER = { plugin: 'connector-tester' };
/** Each kind limits the time of its requests, so this only ends a process that is stuck. */
const DEADLINE_MS = 300_000;
const BATCH_MESSAGES_DEFAULT = 5_000;

function membersOf(engine: Engine): Members {
  const { name, reads, start: from, backoff, deadLetterTopic, sink, source } = engine.definition;
  const kind = sink?.kind ?? redeliveryOf(engine.definition);
  let started: Promise<Sink> | undefined;
  const start = async (context: ActorContext<never, unknown>): Promise<Sink> =>
    kind.start(sink?.options as never, engine.contextOf(context));
  return {
    stop: async () => {
      engine.close();
      await (await started)?.close?.();
    },
    sink: {
      ...{ from, backoff, deadLetterTopic, batchMax: kind.batchMax ?? BATCH_MESSAGES_DEFAULT },
      topics: sink ? reads : namesOfConnector(name).retryTopic,
      commit: kind.commits === 'writes' ? 'offset' : 'manual',
      open: (partition, context) =>
        engine.guard(async () => {
          started ??= start(context);
          const running = await started.catch((error) => {
            started = undefined;
            throw error;
          });
          return openWriter(engine, kind.commits, running, partition, context);
        }),
    },
    ...(source?.kind.receive && {
      receive: (message) => source.kind.receive?.(source.options, message),
    }),
    ...(source && {
      singleton: { backoff, deadLetterTopic, run: (context) => engine.guard(() => runSource(engine, source, context)) },
    }),
  };
}

// biome-ignore lint/style/noDefaultExport: a plugin is its module's default export.
export default definePlugin<never, ConnectorOptions>({
  name: 'connector',
  deadlineMs: DEADLINE_MS,
  options: { '~standard': { validate: (value: unknown) => ({ value }) } },
  async configure({ name, definition: written, settings, test }) {
    const definition = await readDefinition(name, written, process.env, settings);
    if (Array.isArray(definition)) throw new Error(definition.map(({ message }) => message).join('; '));
    const { where = definition.where, map = definition.map } = test ?? {};
    const engine = await Engine.create({ ...definition, where: where || undefined, map: map || undefined }, settings);
    const members: Members = test
      ? { start: async (context) => context.send(TESTER, await dryRun(engine, test.samples, context)) }
      : membersOf(engine);
    return { name: namesOfConnector(name).plugin, ...members };
  },
});
