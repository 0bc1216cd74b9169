/** When memory runs out, appends wait a bounded time for flushes to free some. */
import test from 'ava';
import { makeJournal } from '../../../../actors/journal/journal.ts';
import { KIB, MIB } from '../../../../src/model/limits.ts';
import { batch, StorageWorld } from '../../../support/storage-world.ts';

const P = 64;
const inSegments = (path: string): boolean => path.endsWith('.log');

/** Appends more data at once than fits in memory, with each segment write taking `ms`. */
function flood(ms: number): (number | string)[] {
  const world = new StorageWorld({ arenaBytes: 24 * MIB });
  world.appended(P, batch(['first']));
  world.disk.faults.add({ operations: ['write'], path: inSegments, effect: { kind: 'slow', ms } });
  const requests = Array.from({ length: 80 }, () => world.append(P, batch(['x'.repeat(500 * KIB)])));
  world.run(60_000);
  return requests.map((request) => world.outcome(request));
}

test('appends wait for memory in order while the disk is slow', (t) => {
  t.deepEqual(
    flood(100),
    Array.from({ length: 80 }, (_, index) => 1 + index),
  );
});

test('waiting appends are rejected if the disk stalls', (t) => {
  const outcomes = flood(10_000);
  const refused = outcomes.indexOf('OVERLOADED');
  t.true(refused > 0);
  t.deepEqual(new Set(outcomes.slice(refused)), new Set(['OVERLOADED']));
});

test('retries do not accumulate under sustained overload', (t) => {
  let tries = 0;
  const counted: typeof makeJournal = (context, key, init) => {
    const journal = makeJournal(context, key, init);
    const receive = journal.receive.bind(journal);
    journal.receive = (message, from) => {
      if (message.type === 'hurry') tries++;
      receive(message, from);
    };
    return journal;
  };
  const world = new StorageWorld({ arenaBytes: 24 * MIB, makeJournal: counted });
  world.appended(P, batch(['first']));
  world.disk.faults.add({ operations: ['write'], path: inSegments, effect: { kind: 'slow', ms: 100 } });
  const large = batch(['x'.repeat(500 * KIB)]);
  let open: number[] = [];
  let most = 0;
  for (let passed = 0; passed < 4_000; passed += 20) {
    while (open.length < 80) open.push(world.append(P, large));
    const before = tries;
    world.run(20);
    most = Math.max(most, tries - before);
    open = open.filter((request) => world.outcome(request) === 'nothing yet');
  }
  t.true(tries > 0);
  t.true(most < 10, `${most} tries in 20 ms`);
});

test('the tail block is not reread while an append waits for memory', (t) => {
  const world = new StorageWorld({ arenaBytes: 24 * MIB });
  world.appended(P + 1, batch(['first']));
  world.stop();
  world.start();
  world.appended(P, batch(['first']));
  world.disk.faults.add({ operations: ['write'], path: inSegments, effect: { kind: 'slow', ms: 10_000 } });
  const large = batch(['x'.repeat(500 * KIB)]);
  for (let sent = 0; sent < 80; sent++) world.append(P, large);
  world.run(100);
  let reads = 0;
  const isCounted = (path: string): boolean => {
    if (inSegments(path)) reads++;
    return false;
  };
  world.disk.faults.add({ operations: ['read'], path: isCounted, effect: { kind: 'slow', ms: 1 } });
  const request = world.append(P + 1, large);
  world.run(2_000);
  t.is(world.outcome(request), 'OVERLOADED');
  t.true(reads > 0 && reads < 5, `${reads} reads`);
});

test('pending appends leave the log enough memory to make progress', (t) => {
  const world = new StorageWorld({ arenaBytes: 24 * MIB });
  for (let partition = P; partition < P + 4; partition++) world.appended(partition, batch(['first']));
  world.disk.faults.add({ operations: ['write'], path: () => true, effect: { kind: 'slow', ms: 50 } });
  const large = batch(['x'.repeat(500 * KIB)]);
  const requests: number[] = [];
  // Fill all free memory with request frames.
  for (let passed = 0; passed < 2_000; passed += 4) {
    for (;;) {
      const request = world.appendFromArena(P + (requests.length % 4), large);
      if (request === null) break;
      requests.push(request);
    }
    world.run(4);
  }
  const placed = requests.filter((request) => typeof world.outcome(request) === 'number').length;
  t.true(placed > 150, `${placed} batches in 2 s`);
});

test('appends queued during startup leave the journal enough memory to start', (t) => {
  const world = new StorageWorld({ arenaBytes: 24 * MIB });
  const large = batch(['x'.repeat(500 * KIB)]);
  const requests: number[] = [];
  for (;;) {
    const request = world.appendFromArena(P + (requests.length % 4), large);
    if (request === null) break;
    requests.push(request);
  }
  world.run(10_000);
  const outcomes = requests.map((request) => world.outcome(request));
  t.false(outcomes.includes('nothing yet'));
  t.true(outcomes.includes(0));
});
