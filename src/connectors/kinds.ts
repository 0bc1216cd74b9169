/** The kinds of connector, by their key under `from` and `to`. Each module loads when a definition names it. */
import type { SinkKind, SourceKind } from './kind.ts';

export const SINKS: Readonly<Record<string, () => Promise<SinkKind>>> = {
  topic: async () => (await import('./kinds/topic.ts')).topicSink,
};

export const SOURCES: Readonly<Record<string, () => Promise<SourceKind>>> = {
  // One line for each kind.
};
