/** Arbitrary requests and replies of the plugins call. */
import fc from 'fast-check';
import { PLUGIN_ACTIONS, PLUGIN_STATES } from '../../../../src/model/components/plugins.ts';

/** A plugin or connector whose process runs is `stalled` if, and only if, it has `stalledSince`. */
export const withMatchingTime = <T extends { state: string }>(status: T): T =>
  ['stalled', 'retrying', 'restarting'].includes(status.state)
    ? { ...status, stalledSince: 1_700_000_000_000 }
    : status;

const withMatchingWait = <T extends { state: string }>(status: T): T =>
  status.state === 'waiting' ? { ...status, waiting: 'for node 1' } : status;

const PLAIN = { noNullPrototype: true } as const;
const call = fc.constant('plugins' as const);
const name = fc.stringMatching(/^[a-z]{0,20}$/);
const status = fc.record(
  {
    name,
    node: fc.nat(),
    file: name,
    state: fc.constantFrom(...PLUGIN_STATES),
    restarts: fc.nat(),
    lastError: name,
    intercepts: fc.array(name),
    consumes: fc.array(name),
    onFailure: fc.constantFrom('open', 'closed'),
    memoryBytes: fc.nat(),
    digest: name,
    version: fc.nat(),
    added: fc.boolean(),
    partitions: fc.nat(),
    stalled: fc.array(name),
  },
  PLAIN,
);

export const pluginsRequest = fc.record(
  { call, action: fc.constantFrom(...PLUGIN_ACTIONS), name, file: fc.constant('a.ts'), options: fc.constant('{}') },
  { ...PLAIN, requiredKeys: ['call', 'action', 'name'] },
);
export const pluginsReply = fc.record(
  { call, plugins: fc.array(status.map(withMatchingTime).map(withMatchingWait)) },
  PLAIN,
);
