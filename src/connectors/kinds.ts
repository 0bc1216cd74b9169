/** The kinds of connector, by their key under `from` and `to`. Each module loads when a definition names it. */
import type { SinkKind, SourceKind } from './kind.ts';

export const SINKS: Readonly<Record<string, () => Promise<SinkKind>>> = {
  topic: async () => (await import('./kinds/topic.ts')).topicSink,
  http: async () => (await import('./kinds/http/sink.ts')).httpSink,
  postgres: async () => (await import('./kinds/postgres/sink.ts')).postgresSink,
  mqtt: async () => (await import('./kinds/mqtt/sink.ts')).mqttSink,
  amqp: async () => (await import('./kinds/amqp/sink.ts')).amqpSink,
  files: async () => (await import('./kinds/files/sink.ts')).filesSink,
};

export const SOURCES: Readonly<Record<string, () => Promise<SourceKind>>> = {
  mqtt: async () => (await import('./kinds/mqtt/source.ts')).mqttSource,
  amqp: async () => (await import('./kinds/amqp/source.ts')).amqpSource,
  outbox: async () => (await import('./kinds/outbox/source.ts')).outboxSource,
};
