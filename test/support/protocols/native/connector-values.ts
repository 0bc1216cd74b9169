/** Arbitrary requests and replies of the connectors call. */
import fc from 'fast-check';
import { CONNECTOR_ACTIONS, CONNECTOR_STATES } from '../../../../src/model/components/connectors.ts';
import { withMatchingTime } from './plugin-values.ts';

const PLAIN = { noNullPrototype: true } as const;
const call = fc.constant('connectors' as const);
const text = fc.stringMatching(/^[a-z]{1,20}$/);
const few = <T>(item: fc.Arbitrary<T>) => fc.array(item, { maxLength: 3 });
const progress = {
  ...{ state: fc.constantFrom(...CONNECTOR_STATES), lag: fc.option(fc.nat()), rate: fc.nat(), written: fc.nat() },
  ...{
    filtered: fc.nat(),
    deadLetters: fc.nat(),
    missed: fc.nat(),
    lastError: text,
    lastErrorAt: fc.nat(),
    problems: few(text),
  },
};
const node = fc.record(
  { ...progress, node: fc.nat(), partitions: fc.nat(), restarts: fc.nat(), memoryBytes: fc.nat(), definition: text },
  PLAIN,
);
const status = fc.record(
  {
    ...progress,
    name: text,
    from: text,
    to: text,
    group: text,
    deadLetterTopic: text,
    nodes: few(node.map(withMatchingTime)),
  },
  PLAIN,
);
const message = fc.record(
  { value: fc.option(text), key: text, topic: text, base64: fc.boolean() },
  { ...PLAIN, requiredKeys: ['value'] },
);
const result = fc.record(
  { outcome: fc.constantFrom('passed', 'filtered', 'refused'), outputs: few(message), error: text },
  PLAIN,
);

export const connectorsRequest = fc.record(
  {
    call,
    action: fc.constantFrom(...CONNECTOR_ACTIONS),
    name: text,
    test: fc.record({ samples: few(message), map: text }, PLAIN),
  },
  { ...PLAIN, requiredKeys: ['call', 'action', 'name'] },
);
export const connectorsReply = fc.record(
  { call, connectors: few(status.map(withMatchingTime)), results: few(result) },
  PLAIN,
);
