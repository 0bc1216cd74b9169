/** Planted bugs for the hazards of selections, which let a queue coordinator skip records. */
import type { PlantedBug } from './bugs.ts';

const scripted: readonly PlantedBug[] = [
  {
    name: 'new filter not sent to the distributor',
    file: 'actors/mqtt/coordinator/interest.ts',
    old: 'this.#summary = this.#build();\n    this.#invalidate();',
    planted: 'this.#summary = this.#build();',
    why: 'the first messages for a new subscription are skipped',
  },
  {
    name: 'retained records not selected for their store',
    file: 'actors/mqtt/distributor.ts',
    old: '(name === null || isRetained(headers))',
    planted: 'name === null',
    why: 'a later subscriber misses the retained value',
  },
  {
    name: 'selections shared between coordinators',
    file: 'src/core/delivery/record-cache.ts',
    old: 'return viewOf(this, 1 + coordinator);',
    planted: 'return this;',
    why: 'other readers take the records that were left out for gaps',
    test: 'test/unit/delivery/selection.test.ts',
  },
  {
    name: 'native queue left out of the followers',
    file: 'actors/queue-coordinator/selections.ts',
    old: 'followers?.size === 1 ? followers : []',
    planted: "[...(followers ?? [])].filter((one) => typeof one === 'string')",
    why: 'a native queue misses the records that no session wants',
  },
  {
    name: 'idle MQTT coordinator never advances',
    file: 'actors/mqtt/distributor.ts',
    old: 'else if (hasAdvanced) this.#progress.within(PROGRESS_MS);',
    planted: '',
    why: 'it holds back retention',
  },
  {
    name: 'idle AMQP coordinator never advances',
    file: 'actors/amqp/coordinator/primary.ts',
    old: 'else if (!this.#lagTimer.isSet) this.#lagTimer.within(LAG_MS);',
    planted: '',
    why: 'it holds back retention',
  },
  {
    name: 'barrier demands nothing',
    file: 'actors/queue-coordinator/barriers.ts',
    old: 'for (const [log, end] of lagging) this.#engine.selections.demand(log, end);',
    planted: '',
    why: 'a request waits for the next periodic progress',
  },
  {
    name: 'filter added only when the SUBSCRIBE ends',
    file: 'actors/mqtt/coordinator/subscriptions.ts',
    old: 'for (const { filter } of retaining) this.#interest.add(filter);',
    planted: '',
    why: 'a subscriber keeps an outdated retained value',
  },
  {
    name: 'new epoch of a log not noticed',
    file: 'actors/queue-coordinator/loss-guard.ts',
    old: 'if (known === epoch) return true;',
    planted: 'if (known !== undefined) return true;',
    why: 'new records at the same offsets are skipped',
  },
  {
    name: 'selection kept although the filters have changed',
    file: 'actors/mqtt/distributor.ts',
    old: 'for (const stream of this.#streams.values()) this.#closeFeed(stream, from.name, REPLACED);',
    planted: '',
    why: 'a message that was read just before the new filter arrived is skipped',
  },
];

const notices: readonly PlantedBug[] = [
  {
    name: 'lost notice not noticed',
    file: 'actors/delivery/record-reader.ts',
    old: '(response.offset ?? load.offset) !== load.offset',
    planted: 'false',
    why: 'the records of the lost notice are taken for a gap in the log',
    test: 'test/unit/actors/record-reader.test.ts',
  },
  {
    name: 'notice of a deposed leader accepted',
    file: 'actors/queue-coordinator/selections.ts',
    old: 'owner !== undefined && epoch === this.epochOf(log)',
    planted: 'owner !== undefined',
    why: "the successor's records at the same offsets are skipped",
    test: 'test/unit/delivery/selection.test.ts',
  },
];

const amqp: readonly PlantedBug[] = [
  {
    name: 'record of a secondary left out of its selection',
    file: 'actors/amqp/coordinator/primary.ts',
    old: 'peer.hasArrivals = true;\n      peer.selections.add(message);',
    planted: 'peer.hasArrivals = true;',
    why: 'a confirmed message reaches no queue',
  },
  {
    name: 'unroutable record left out of the selections',
    test: 'test/simulation/amqp/secondary-publisher.test.ts',
    file: 'actors/amqp/coordinator/routing.ts',
    old: 'if (!this.#isRouted) this.#primary?.undelivered(message);',
    planted: '',
    why: 'a secondary confirms a mandatory message without returning it',
  },
  {
    name: 'refused record left out of the selections',
    test: 'test/simulation/amqp/secondary-publisher.test.ts',
    file: 'actors/amqp/coordinator/primary.ts',
    old: 'this.undelivered(message);',
    planted: '',
    why: 'a secondary confirms a message that a full queue has refused',
  },
];

const moves: readonly PlantedBug[] = [
  {
    name: 'filters of moved sessions left out of the summary',
    file: 'actors/mqtt/coordinator/interest.ts',
    old: 'this.#table.forEachFilter((levels) => summary.add(levels));',
    planted: '',
    why: 'a session gets nothing after its coordinator has moved',
  },
  {
    name: 'AMQP report not repeated after a move',
    file: 'actors/amqp/coordinator-link.ts',
    old: 'for (const report of this.#unconfirmed) this.#tell(report);',
    planted: '',
    why: 'an acknowledged message is delivered again',
  },
  {
    name: 'repeated AMQP report applied twice',
    file: 'actors/amqp/coordinator/session.ts',
    old: 'this.#lastSerial = note.lastSerial ?? 0;',
    planted: '',
    why: 'a consumer gets more than its prefetch limit',
  },
];

export const selectionBugs: readonly PlantedBug[] = [
  ...scripted.map((bug) => ({ test: 'test/simulation/selections.test.ts', ...bug })),
  ...notices,
  ...amqp.map((bug) => ({ ...bug, workload: 'amqp' })),
  ...moves.map((bug) => ({ ...bug, workload: 'rolling-restart' })),
].map((bug) => ({ ...bug, name: `selections: ${bug.name}` }));
