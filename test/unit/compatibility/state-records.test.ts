/** Every state record type, as encoded by release 0.1.0, replays to the state that it produced in that release. */
import test from 'ava';
import { Replay } from '../../../actors/state/record.ts';
import { Catalog } from '../../../src/core/catalog/catalog.ts';
import { decodeCatalogRecord } from '../../../src/core/catalog/record.ts';
import { Groups } from '../../../src/core/group/groups.ts';
import { decodeGroupRecord } from '../../../src/core/group/record.ts';
import { decodeTransactionRecord } from '../../../src/core/transaction/record.ts';
import { Transactions } from '../../../src/core/transaction/transactions.ts';
import { codec } from '../../support/actors/state-world.ts';
import { differences, toJson } from '../../support/compatibility/compare.ts';
import { readFixture } from '../../support/compatibility/fixtures.ts';

interface Step {
  readonly type: string;
  /** The record batch, in hex. */
  readonly batch: string;
  /** The release's snapshot after it applied the batch. */
  readonly state: readonly { readonly type: string }[];
}

function testReplay<R extends { readonly type: string }>(
  name: string,
  create: () => { apply(record: R): void; snapshot(): Iterable<R> },
  decode: (value: unknown) => R | null,
): void {
  test(`${name} records and snapshots replay to the recorded state`, (t) => {
    const steps = readFixture<Step[]>(`${name}-records`);
    const recordedTypes = new Set(steps.map(({ type }) => type));
    let machine = create();
    const reset = (): void => {
      machine = create();
    };
    const replay = new Replay(codec, { reset, decode, apply: (record: R) => machine.apply(record) }, false);
    for (const { type, batch, state } of steps) {
      t.is(replay.add(Buffer.from(batch, 'hex'), 0), null, type);
      const snapshot = [...machine.snapshot()].filter((record) => recordedTypes.has(record.type));
      t.deepEqual(differences(state, toJson(snapshot), type), []);
    }
  });
}

testReplay('catalog', () => new Catalog(), decodeCatalogRecord);
testReplay('group', () => new Groups(), decodeGroupRecord);
testReplay('transaction', () => new Transactions(), decodeTransactionRecord);
