/** The call that lists, pauses, resumes, reloads, tests and unblocks connectors. */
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
} from '../../model/components/connectors.ts';
import { withStalledState } from '../../model/components/stalls.ts';
import { byAction, call } from '../call.ts';
import { onCluster } from '../needs.ts';
import { topicName } from '../shapes/common.ts';
import { converted } from '../shapes/direction.ts';
import {
  amount,
  anyString,
  flag,
  list,
  natural,
  nullable,
  oneOf,
  optional,
  type ShapesOf,
  struct,
  text,
} from '../shapes/shape.ts';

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
  topic: optional(topicName),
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
const statusOfAnyRelease = converted<ConnectorStatus>(status, (one) => ({
  ...withStalledState(one),
  nodes: one.nodes.map(withStalledState),
}));

const connectorTest = struct<ConnectorTest>({
  samples: list(sample, SAMPLES_MAX),
  where: optional(anyString),
  map: optional(anyString),
});
const selection = struct<SetAsideSelection>({
  topic: optional(topicName),
  partition: optional(natural()),
  dryRun: optional(flag),
});

export const connectorCalls = {
  connectors: call({
    kind: 114,
    effect: byAction({
      list: 'read',
      pause: 'change',
      resume: 'change',
      reload: 'change',
      test: 'read',
      setAside: 'change',
      replay: 'read',
    }),
    needs: (r) => onCluster(r.action === 'list' ? 'describe' : 'alter')(),
    audited: (r) => ({ subject: ['connector', r.name || '*'] }),
    audit: (r) => !(r.action === 'setAside' && r.setAside?.dryRun),
    // A test that has timed out would do so again.
    retry: (r) => (r.action === 'list' || r.action === 'replay' ? 'safe' : 'never'),
    request: {
      action: oneOf(...CONNECTOR_ACTIONS),
      /** Empty for `reload`, and to list all. */
      name: text(0, 255),
      test: optional(connectorTest),
      setAside: optional(selection),
    },
    reply: {
      connectors: list(statusOfAnyRelease, ITEMS_MAX),
      /** For `test`, one for each sample. */
      results: optional(list(result, SAMPLES_MAX)),
      setAside: optional(list(setAsideResult, ITEMS_MAX)),
    },
  }),
};
