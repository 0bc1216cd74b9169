/** Bugs that the Raft transcripts must catch. */
import type { PlantedBug } from './bugs.ts';

const file = 'src/core/raft/raft.ts';
const test = 'test/unit/raft/scripts.test.ts';

export const raftBugs: readonly PlantedBug[] = [
  {
    name: 'Raft: vote forgotten at a restart',
    file,
    old: '    this.#vote = vote;\n',
    planted: '',
    why: 'a term has two leaders',
    test,
  },
  {
    name: 'Raft: an entry of an earlier term commits by majority',
    file,
    old: ' && this.log.termAt(index) === this.term;',
    planted: ';',
    why: 'a leader of a later term can still replace it',
    test,
  },
  {
    name: 'Raft: two membership changes at once',
    file,
    old: ' || this.commit < this.log.lastIndex',
    planted: '',
    why: 'the old and the new voters have disjoint majorities',
    test,
  },
  {
    name: 'Raft: pre-vote granted despite a live leader',
    file,
    old: 'term > this.term && !this.trustsLeader()',
    planted: 'term > this.term',
    why: 'a server that was cut off deposes the leader',
    test,
  },
];
