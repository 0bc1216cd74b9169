/** Transaction verifications that overlap with those of a fenced producer, or with pending appends. */
import { crc32c } from '@node-rs/crc32';
import test from 'ava';
import { writeInt16, writeInt32 } from '../../../../../src/base/bytes.ts';
import type { Writer } from '../../../../../src/core/transaction/decide.ts';
import { transactionsOf } from '../../../../../src/core/transaction/hash.ts';
import { id, type ProducerEpoch, type ProducerId } from '../../../../../src/model/ids.ts';
import { TRANSACTIONAL_FLAG } from '../../../../../src/records/batch.ts';
import { GroupWorld } from '../../../../support/actors/coordinator/group-world.ts';
import { batch, StorageWorld } from '../../../../support/storage-world.ts';

const ID = 'pay';
const GROUP = 'billing';

class Instances extends GroupWorld {
  readonly place = { topic: this.topic('orders', 1).id, partition: id<never>(0) };
  readonly fenced = this.#open();
  readonly present = this.#open();

  transact(ask: Record<string, unknown>): number {
    const message = { type: 'transact', ask: { transaction: ID, openedAt: this.world.clock.now(), ...ask } };
    return this.asker.send(`transactions/${transactionsOf(ID)}`, message);
  }

  commit(who: Writer, offset: number): number {
    const offsets = [{ ...this.place, offset: id<never>(offset), leaderEpoch: -1, metadata: '' }];
    const member = { generation: -1, member: '', offsets };
    const ask = { call: 'commitInTransaction', group: GROUP, transaction: ID, ...who, joins: true, ...member } as const;
    return this.asker.sendCall(ask);
  }

  #open(): Writer {
    const request = this.transact({ call: 'open', timeoutMs: 60_000, before: { producer: -1, epoch: -1 } });
    this.settle();
    const { result } = this.asker.answer(request) as unknown as { readonly result: { readonly value: Writer } };
    return { producer: result.value.producer, epoch: result.value.epoch };
  }
}

test('the verification of the current producer does not admit offsets of a fenced one', (t) => {
  const world = new Instances();
  const right = world.commit(world.present, 42);
  const wrong = world.commit(world.fenced, 7);
  world.settle();
  t.is(world.asker.answer(right)?.type, 'answered');
  t.like(world.asker.answer(wrong), { fault: { code: 'PRODUCER_FENCED' } });
  world.transact({ call: 'end', ...world.present, commit: true, protocol: 2 });
  world.advance(5_000);
  t.like(world.call({ call: 'committed', group: GROUP, places: [world.place] }), { parts: [{ offset: 42 }] });
});

test('the failed verification of a fenced producer does not affect its successor', (t) => {
  const world = new Instances();
  world.commit(world.fenced, 7);
  const right = world.commit(world.present, 42);
  world.settle();
  t.is(world.asker.answer(right)?.type, 'answered');
});

function transactional(producer: number, epoch: number, baseSequence = 0): Uint8Array {
  const who = { producerId: id<ProducerId>(producer), producerEpoch: id<ProducerEpoch>(epoch), baseSequence };
  const bytes = batch([`of epoch ${epoch}`], 1_000, { producer: who });
  writeInt16(bytes, 21, TRANSACTIONAL_FLAG);
  writeInt32(bytes, 17, crc32c(bytes.subarray(21)));
  return bytes;
}

test('a partition verifies each producer epoch separately', (t) => {
  const world = new StorageWorld();
  world.coordinator = 'silent';
  const wrong = world.write(64, transactional(1, 0));
  const right = world.write(64, transactional(1, 1));
  world.run(10);
  world.unanswered[0]?.(false);
  world.run(10);
  t.is(world.outcome(wrong), 'TRANSACTION_ABORTABLE');
  t.not(world.outcome(right), 'TRANSACTION_ABORTABLE');
});

test("a producer's batches keep their order when a verification ends while other appends are pending", (t) => {
  const world = new StorageWorld();
  world.appended(64, batch(['before the restart']));
  world.stop();
  world.start(1);
  world.described(64);
  world.coordinator = 'silent';
  const first = world.write(64, transactional(1, 0));
  world.run(10);
  // The first append after the restart waits for the tail block.
  const plain = world.append(64, batch(['plain']));
  const second = world.write(64, transactional(1, 0, 1));
  world.run(0);
  world.coordinator = 'grants';
  world.unanswered[0]?.(true);
  world.run(1_000);
  t.deepEqual(
    [plain, first, second].map((request) => world.outcome(request)),
    [1, 2, 3],
  );
});
