/** Runs five Raft servers through seeded message faults, crashes, snapshots and membership changes. */
import { crc32c } from '@node-rs/crc32';
import test from 'ava';
import { SeededRandom } from '../../../runtime/simulated/random.ts';
import { frameRecord, readRecords } from '../../../src/core/raft/file-format.ts';
import type { RaftMessage, RaftWrite } from '../../../src/core/raft/messages.ts';
import { Raft } from '../../../src/core/raft/raft.ts';
import { sized } from '../../support/long.ts';
import { seedsUpTo } from '../../support/seeds.ts';

const IDS = ['a', 'b', 'c', 'd', 'e'];

function simulate(seed: number) {
  const random = new SeededRandom(seed);
  let now = 0;
  const start = (id: string, disk: RaftWrite[]) => {
    const ports = { now: () => now, random: () => random.next(), isConnected: () => true };
    const raft = new Raft({ id, timeoutMs: 100, jitterMs: 20, ...ports }, disk);
    raft.setLearners(IDS);
    return { id, disk, raft, checked: 1, cutUntil: 0 };
  };
  const servers = IDS.map((id) => start(id, []));
  servers[0]?.raft.bootstrap(new Uint8Array(0));
  const committed = new Map<number, string>();
  const leaders = new Map<number, string>();
  const violations: string[] = [];
  const agree = (known: Map<number, string>, key: number, value: string) => {
    if ((known.get(key) ?? value) !== value) violations.push(`${key}: ${known.get(key)} and ${value}`);
    known.set(key, value);
  };
  let network: { at: number; message: RaftMessage }[] = [];
  let wanted = IDS;
  for (; now < 8_000; now += 5) {
    const fault = (probability: number) => now > 0 && now < 6_000 && random.chance(probability);
    if (fault(0.01)) wanted = IDS.filter(() => random.chance(0.7));
    const due = network.filter(({ at }) => at <= now);
    network = network.filter(({ at }) => at > now || fault(0.05));
    for (const [place, server] of servers.entries()) {
      const { raft, id, disk } = server;
      if (fault(0.005)) server.cutUntil = now + random.below(400);
      if (server.cutUntil <= now) for (const { message } of due) raft.step(message);
      raft.tick();
      raft.reconfigure(wanted);
      if (raft.role === 'leader' && (fault(0.1) || now === 7_500)) raft.propose(random.bytes(4));
      if (fault(0.01)) raft.compact(server.checked, new Uint8Array(0));
      if (fault(0.004)) {
        servers[place] = start(id, disk);
        continue;
      }
      const { write, messages, commit } = raft.takeReady();
      raft.checkInvariants();
      if (write?.snapshot) disk.length = 0;
      if (write) disk.push(write);
      for (const message of messages)
        if (!fault(0.1)) network.push({ at: now + (fault(0.1) ? random.below(300) : 0), message });
      if (raft.role === 'leader') agree(leaders, raft.term, id);
      while (server.checked < commit) {
        const entry = raft.log.entry(++server.checked);
        if (entry) agree(committed, server.checked, JSON.stringify(entry));
      }
    }
  }
  const ends = new Set(servers.flatMap(({ raft }) => [raft.commit, raft.log.lastIndex]));
  return { violations, converged: ends.size === 1, terms: leaders.size };
}

test('each term has one leader, committed entries never differ, and all servers converge', (t) => {
  let terms = 0;
  for (const seed of seedsUpTo(sized(100, 5_000))) {
    const result = simulate(seed);
    t.like(result, { converged: true }, `seed ${seed}`);
    t.deepEqual(result.violations, [], `seed ${seed}`);
    terms += result.terms;
  }
  t.true(terms > 500);
});

test('a torn last record is dropped, and corruption of an earlier one is detected', (t) => {
  const payloads = [1, 2, 3].map((value) => Buffer.alloc(100, value));
  const file = Buffer.concat(payloads.map((payload, index) => frameRecord(payload, index * 4096, crc32c)));
  t.deepEqual(readRecords(file, crc32c), payloads);
  for (let at = 0; at < 112; at++) {
    t.is(readRecords(file.subarray(0, 8192 + at), crc32c)?.length, 2);
    const corrupt = file.map((byte, index) => (index === 4096 + at ? byte ^ 1 : byte));
    t.is(readRecords(corrupt, crc32c), null);
  }
});
