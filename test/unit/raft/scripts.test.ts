/**
 * Runs the Raft transcripts. Nothing happens without a command: time stands still, and messages stay in flight until
 * they are delivered or dropped. A command prints the messages that it delivers and the servers that it changes.
 * A log reads `1-3/2 4/2=x 5/3`: a snapshot up to index 3 of term 2, the data `x` at index 4, and a no-op of term 3.
 */
import type { RaftEntry, RaftMessage, RaftWrite, ServerId } from '../../../src/core/raft/messages.ts';
import { Raft } from '../../../src/core/raft/raft.ts';
import { testTranscripts } from '../../support/transcript.ts';

const TIMING = { timeoutMs: 1_000, jitterMs: 100 };
const NO_DATA = new Uint8Array(0);
const DELIVERIES_MAX = 200;

interface Server {
  readonly raft: Raft;
  readonly disk: RaftWrite[];
}

class Stage {
  readonly #servers = new Map<ServerId, Server>();
  readonly #backups = new Map<ServerId, RaftWrite[]>();
  /** Gives each leader its own nonce. Election delays have no random part. */
  #draws = 0;
  readonly #printed = new Map<ServerId, string>();
  readonly #disconnected = new Set<ServerId>();
  #inFlight: RaftMessage[] = [];
  #output: string[] = [];
  #now = 0;

  interpret([command = '', ...words]: readonly string[]): string {
    this.#output = [];
    this.#run(command, words);
    this.#collect();
    for (const [id, server] of this.#servers) {
      const state = formatServer(server);
      if (state !== this.#printed.get(id)) this.#output.push(`${id}: ${state}`);
      this.#printed.set(id, state);
    }
    return this.#output.join('\n') || 'no change';
  }

  #run(command: string, words: readonly string[]): void {
    const [first = '', ...rest] = words;
    switch (command) {
      case 'cluster': {
        const snapshot = { index: 1, term: 1, voters: words, data: NO_DATA };
        for (const id of words)
          this.#start(id, [{ term: 1, vote: null, commit: 1, snapshot, firstIndex: 2, entries: [] }]);
        break;
      }
      case 'start':
        for (const id of words) this.#start(id, this.#servers.get(id)?.disk ?? []);
        break;
      case 'backup':
        this.#backups.set(first, [...(this.#servers.get(first)?.disk ?? [])]);
        break;
      case 'restore':
        this.#start(first, [...(this.#backups.get(first) ?? [])]);
        break;
      case 'bootstrap':
        this.#raft(first).bootstrap(NO_DATA);
        break;
      case 'pass':
        this.#now += Number(first);
        this.#output.push(`${this.#now} ms`);
        break;
      case 'tick': {
        const waitMs = this.#raft(first).tick();
        this.#output.push(Number.isFinite(waitMs) ? `next attempt in ${waitMs} ms` : 'no election is due');
        break;
      }
      // A whole election among the given servers, without its messages.
      case 'elect':
        this.#raft(first).tick();
        this.#settle(rest.length > 0 ? words : []);
        this.#output = [];
        break;
      case 'propose':
        for (const value of rest) this.#raft(first).propose(dataOf(value));
        break;
      case 'compact':
        this.#raft(first).compact(Number(rest[0]), NO_DATA);
        break;
      case 'learners':
        this.#raft(first).setLearners(rest);
        this.#output.push(`${first} replicates to ${rest.join(' ')}`);
        break;
      case 'reconfigure':
        this.#raft(first).reconfigure(rest);
        break;
      case 'transfer':
        this.#output.push(this.#raft(first).transferLeadership() ? 'requested' : 'no voter is up to date');
        break;
      case 'disconnect':
        this.#disconnected.add(first);
        this.#output.push(`the transport reports ${first} as down`);
        break;
      case 'deliver':
        for (const id of words) for (const message of this.#take(({ to }) => to === id)) this.#deliver(message);
        break;
      case 'settle':
        this.#settle(words);
        break;
      case 'drop':
        for (const message of this.#take(({ to }) => words.length === 0 || words.includes(to)))
          this.#output.push(`lost ${formatMessage(message)}`);
        break;
      default:
        throw new Error(`unknown command ${command}`);
    }
  }

  /** Starts a server from its disk, which discards everything that it has not written. */
  #start(id: ServerId, disk: RaftWrite[]): void {
    const isConnected = (server: ServerId): boolean => !this.#disconnected.has(server);
    const random = (): number => (this.#servers.get(id)?.raft.role === 'leader' ? ++this.#draws / 1_000 : 0);
    const raft = new Raft({ id, ...TIMING, now: () => this.#now, random, isConnected }, disk);
    this.#servers.set(id, { raft, disk });
    this.#printed.delete(id);
  }

  #raft(id: ServerId): Raft {
    const server = this.#servers.get(id);
    if (server === undefined) throw new Error(`unknown server ${id}`);
    return server.raft;
  }

  /** Handles each server's `Ready`: writes to its disk, then sends. */
  #collect(): void {
    for (const { raft, disk } of this.#servers.values()) {
      const { write, messages } = raft.takeReady();
      raft.checkInvariants();
      if (write?.snapshot) disk.length = 0;
      if (write) disk.push(write);
      this.#inFlight.push(...messages);
    }
  }

  #take(matches: (message: RaftMessage) => boolean): RaftMessage[] {
    const taken = this.#inFlight.filter(matches);
    this.#inFlight = this.#inFlight.filter((message) => !matches(message));
    return taken;
  }

  #deliver(message: RaftMessage): void {
    if (this.#output.push(formatMessage(message)) > DELIVERIES_MAX) throw new Error('the servers never settle');
    this.#raft(message.to).step(message);
    this.#collect();
  }

  /** Delivers until nothing is in flight. If servers are given, messages to or from any other server are lost. */
  #settle(among: readonly ServerId[]): void {
    const isReachable = (id: ServerId): boolean => among.length === 0 || among.includes(id);
    this.#collect();
    for (let message = this.#inFlight.shift(); message !== undefined; message = this.#inFlight.shift())
      if (isReachable(message.from) && isReachable(message.to)) this.#deliver(message);
  }
}

/** A value such as `256KiB` is padded to that size. */
const dataOf = (value: string): Buffer => Buffer.from(value.padEnd(1_024 * Number(/^(\d+)KiB$/.exec(value)?.[1] ?? 0)));

function formatEntry({ term, data, voters }: RaftEntry, index: number): string {
  const content = voters ? `=voters(${voters})` : data ? `=${Buffer.from(data).toString().trimEnd()}` : '';
  return `${index}/${term}${content}`;
}

function formatServer({ raft: { role, leader, term, commit, log, hasDiverged }, disk }: Server): string {
  if (hasDiverged) return `stops, because the leader contradicts what it has committed up to ${commit}`;
  const { snapshot } = log;
  const entries = snapshot.index > 0 ? [`1-${snapshot.index}/${snapshot.term}`] : [];
  for (let index = snapshot.index + 1; index <= log.lastIndex; index++)
    entries.push(formatEntry(log.entry(index) as RaftEntry, index));
  return [
    role === 'follower' && leader !== null ? `follows ${leader}` : role,
    `term ${term}`,
    `vote ${disk.at(-1)?.vote ?? 'none'}`,
    `voters ${log.voters.join('') || 'none'}`,
    `commit ${commit}`,
    `log ${entries.join(' ') || 'empty'}`,
  ].join(', ');
}

const formatMessage = (message: RaftMessage): string =>
  `${message.from}->${message.to} term ${message.term} ${formatBody(message)}`;

function formatBody(message: RaftMessage): string {
  switch (message.kind) {
    case 'requestVote':
      return `requests a ${message.preVote ? 'pre-vote' : 'vote'}, log ends at ${message.lastIndex}/${message.lastTerm}`;
    case 'vote':
      return `${message.granted ? 'grants' : 'refuses'} the ${message.preVote ? 'pre-vote' : 'vote'}`;
    case 'append': {
      const { previousIndex, previousTerm, commit } = message;
      const entries = message.entries.map((entry, at) => formatEntry(entry, previousIndex + 1 + at));
      return `appends ${entries.join(' ') || 'nothing'} after ${previousIndex}/${previousTerm}, commit ${commit}`;
    }
    case 'installSnapshot':
      return `sends the snapshot 1-${message.snapshot.index}/${message.snapshot.term}`;
    case 'appended':
      return `${message.accepted ? 'accepts' : 'rejects'}, matches up to ${message.index}`;
    default:
      return message.kind;
  }
}

testTranscripts('raft', () => {
  const stage = new Stage();
  return (words) => stage.interpret(words);
});
