/** Generators of valid requests and responses for the queue and scheduling calls. */
import fc from 'fast-check';
import { fault } from '../../../../src/model/faults.ts';
import { MESSAGE_STATES, QUEUE_DEFAULTS } from '../../../../src/model/queues/queue.ts';

type Fields = Record<string, fc.Arbitrary<unknown>>;

const record = (fields: Fields) => fc.record(fields, { noNullPrototype: true }) as fc.Arbitrary<never>;
const some = (item: fc.Arbitrary<unknown>) => fc.array(item, { maxLength: 3 });
const count = fc.maxSafeNat();
const counts = (names: string): Fields => Object.fromEntries(names.split(' ').map((one) => [one, count]));
const small = fc.integer({ min: 1, max: 1_000 });
const name = fc.stringMatching(/^[a-z]{1,12}$/);
const bytes = fc.uint8Array({ maxLength: 40 });
const place = { topic: count, partition: small };
const partitionQueue = record({ name, ...place });
const queue = fc.oneof(partitionQueue, record({ name }));
const handle = { ...place, deliverAt: count, id: count };
const timing = { name, cron: name, timeZone: name, everyMs: small.map((ms) => ms + 100), catchUpMs: small };
const settings = fc.constantFrom({}, { leaseMs: 5 }, QUEUE_DEFAULTS);
const content = {
  key: fc.option(bytes),
  value: fc.option(bytes),
  headers: some(record({ key: name, value: fc.option(bytes) })),
};
const messages = some(
  record({
    ...place,
    ...content,
    ...counts('offset timestamp position leaseId'),
    deliveryCount: small.map((n) => n + 1),
    redelivered: fc.constant(true),
    tag: fc.constant(0),
  }),
);
const outcomes = (fields: Fields) =>
  some(fc.oneof(record(fields), fc.constant({ fault: fault('STALE_LEASE', 'late') })));
const definition = record({
  name,
  kind: fc.constantFrom('partition', 'indexed', 'unused'),
  settings,
  share: record({}),
});
const report = record({
  queue,
  settings,
  bindings: some(count),
  ...counts('id ready leased delayed parked consumers start'),
  totals: record(counts('delivered acked retried expired deadLettered dropped')),
});
const limits = { paused: fc.boolean(), ...counts('messagesPerSecondMax bytesPerSecondMax') };
const settling = {
  ...counts('first last leaseId delayMs'),
  action: fc.constantFrom('ack', 'nack', 'extend'),
  reason: name,
};
const settlement = fc.oneof(record(settling), record({ ...settling, report: bytes }));
const state = fc.constantFrom(...MESSAGE_STATES);
const jobPlaces = some(record({ ...place, offset: count }));
const held = some(
  record({
    ...place,
    ...content,
    ...counts('offset timestamp position attempts until'),
    state,
    error: name,
    history: name,
    run: name,
  }),
);
const pair = (item: fc.Arbitrary<unknown>) => fc.tuple(item, item);

const CALLS = {
  defineQueue: [
    { name, create: fc.constant('native'), settings, topics: some(count), from: fc.constant('end') },
    { definition },
  ],
  queueDefinitions: [{ name }, { definitions: some(definition), now: count }],
  dropQueue: [{ name }, {}],
  receive: [
    { name, owner: name, places: some(record(place)), messagesMax: small, bytesMax: small, waitMs: small },
    { leaseMs: count, parts: some(record({ queue, messages })) },
  ],
  settle: [{ queue, owner: name, settlements: some(settlement) }, { outcomes: outcomes({ leaseId: count }) }],
  releaseLeases: [{ queue, owner: name }, {}],
  listQueues: [{ name }, { queues: some(report) }],
  declareQueue: [{ queue: partitionQueue }, { report }],
  purgeQueue: [{ queue }, { count }],
  resetQueue: [{ queue, to: fc.oneof(count, fc.constant('begin')) }, { report }],
  unparkQueue: [{ queue, action: fc.constantFrom('retry', 'dead-letter') }, { count }],
  peekQueue: [{ queue, from: count, messagesMax: small }, { messages }],
  browseQueue: [
    { queue, state, from: count, messagesMax: small },
    { messages: held, next: count },
  ],
  changeMessage: [
    { queue, action: fc.constantFrom('cancel', 'retry'), position: count, id: name },
    { changed: fc.boolean() },
  ],
  countJobs: [{ queue }, { counts: fc.record(Object.fromEntries(MESSAGE_STATES.map((state) => [state, count]))) }],
  findJobs: [
    { queue, ids: some(name) },
    { messages: held, runs: some(name) },
  ],
  addJobs: [
    { queue, topic: count, messages: pair(record(content)), delaysMs: pair(count) },
    { added: some(fc.boolean()) },
  ],
  confirmJobs: [{ queue, ...place, offsets: some(count) }, { added: some(fc.boolean()) }],
  awaitJobs: [
    { queue, watcher: fc.uuid(), isNew: fc.boolean(), jobs: jobPlaces, reports: fc.boolean(), waitMs: fc.nat(60_000) },
    { messages: held, gone: jobPlaces },
  ],
  removeMessages: [{ queue, positions: some(count), moveTo: name }, { count }],
  enqueue: [
    { queue, messages: some(record({ ...place, ...content })) },
    { outcomes: outcomes(counts('partition offset')) },
  ],
  limitGroup: [{ group: name, ...limits }, limits],
  schedule: [
    { ...place, batch: bytes, times: some(count), relative: fc.boolean(), token: name },
    { handles: some(record(handle)) },
  ],
  cancelScheduled: [handle, {}],
  reschedule: [{ ...handle, to: count }, { handle: record(handle) }],
  listScheduled: [
    { ...place, after: record(counts('deliverAt id')), countMax: small },
    { total: count, handles: some(record(handle)), batch: bytes },
  ],
  countScheduled: [{}, { parts: some(record({ ...place, ...counts('messages deliverAt') })) }],
  repeat: [{ topic: count, ...timing, partition: small, batch: bytes }, { nextAt: count }],
  removeRepeat: [{ topic: count, name }, {}],
  listRepeats: [
    { topic: count, after: name },
    { repeats: some(record({ ...timing, ...content, ...counts('nextAt ticks'), refusal: name })) },
  ],
  prepareMessage: [{ ...place, group: name, batch: bytes, checkAfterMs: count, token: name }, { id: count }],
  resolveMessage: [{ ...place, id: count, group: name, commit: fc.boolean() }, { committed: fc.boolean() }],
  claimChecks: [{ group: name }, { checks: some(record({ ...place, ...content, ...counts('id attempt') })) }],
  findMessages: [
    { ...place, key: name, messageId: name, ...counts('since until offset'), countMax: small, latest: some(name) },
    { messages: some(record({ ...place, ...content, ...counts('offset timestamp') })), next: count, answered: count },
  ],
} satisfies Record<string, [request: Fields, reply: Fields]>;

const direction = (index: 0 | 1) =>
  Object.fromEntries(
    Object.entries(CALLS).map(([call, fields]) => [call, record({ call: fc.constant(call), ...fields[index] })]),
  ) as Record<keyof typeof CALLS, fc.Arbitrary<never>>;

export const anyQueueRequest = direction(0);
export const anyQueueReply = direction(1);
