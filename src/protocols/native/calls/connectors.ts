/** connectors: lists or reloads the connectors, or pauses, resumes, tests or unblocks one. */
import {
  CONNECTOR_ACTIONS,
  CONNECTOR_STATES,
  type ConnectorNodeStatus,
  type ConnectorProgress,
  type ConnectorSample,
  type ConnectorStatus,
  type ConnectorTest,
  SAMPLES_MAX,
  type SampleOutput,
  type SampleResult,
  SET_ASIDE_OUTCOMES,
  type SetAsideResult,
  type SetAsideSelection,
} from '../../../model/connectors.ts';
import { withStalledState } from '../../../model/stalls.ts';
import type { ConnectorsReply } from '../../../requests/connectors.ts';
import { define, withConvertedReply } from '../call.ts';
import {
  amount,
  anyString,
  flag,
  list,
  name,
  natural,
  nullable,
  oneOf,
  optional,
  type ShapesOf,
  struct,
  text,
} from '../shape.ts';

const ITEMS_MAX = 100_000;

const progress: ShapesOf<ConnectorProgress> = {
  state: oneOf(...CONNECTOR_STATES),
  lag: nullable(natural()),
  rate: amount,
  written: natural(),
  filtered: natural(),
  deadLetters: natural(),
  missed: natural(),
  lastError: anyString,
  lastErrorAt: natural(),
  problems: list(anyString, ITEMS_MAX),
  stalledSince: optional(natural()),
};

const nodeStatus = struct<ConnectorNodeStatus>({
  ...progress,
  node: natural(),
  partitions: natural(),
  restarts: natural(),
  memoryBytes: natural(),
  definition: anyString,
});

const status = struct<Omit<ConnectorStatus, 'unresolved'>>({
  name: anyString,
  from: anyString,
  to: anyString,
  ...progress,
  group: anyString,
  deadLetterTopic: anyString,
  nodes: list(nodeStatus, ITEMS_MAX),
});

const sample = struct<ConnectorSample>({
  value: nullable(anyString),
  key: optional(anyString),
  topic: optional(name('topic')),
  headers: optional(list(struct({ key: anyString, value: anyString }), 1_000)),
  base64: optional(flag),
});

const output = struct<SampleOutput>({
  value: nullable(anyString),
  base64: optional(flag),
  topic: optional(anyString),
  key: optional(anyString),
});

const result = struct<SampleResult>({
  outcome: oneOf('passed', 'filtered', 'refused'),
  outputs: list(output, ITEMS_MAX),
  error: optional(anyString),
});

const setAsideResult = struct<SetAsideResult>({
  topic: anyString,
  partition: natural(),
  offset: natural(),
  error: anyString,
  outcome: oneOf(...SET_ASIDE_OUTCOMES),
});

/** A node of 0.6.0 sends `stalled` as `running`. */
const withStalledStates = (reply: ConnectorsReply): ConnectorsReply => ({
  ...reply,
  connectors: reply.connectors.map((one) => ({ ...withStalledState(one), nodes: one.nodes.map(withStalledState) })),
});

const connectorsCall = define(
  'connectors',
  114,
  {
    action: oneOf(...CONNECTOR_ACTIONS),
    name: text(0, 255),
    test: optional(
      struct<ConnectorTest>({
        samples: list(sample, SAMPLES_MAX),
        where: optional(anyString),
        map: optional(anyString),
      }),
    ),
    setAside: optional(
      struct<SetAsideSelection>({
        topic: optional(name('topic')),
        partition: optional(natural()),
        dryRun: optional(flag),
      }),
    ),
  },
  {
    connectors: list(status, ITEMS_MAX),
    results: optional(list(result, SAMPLES_MAX)),
    setAside: optional(list(setAsideResult, ITEMS_MAX)),
  },
);

export const connectors = withConvertedReply(connectorsCall, withStalledStates);
