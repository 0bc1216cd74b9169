/** Raft without I/O, with pre-vote, check-quorum, learners, single-server membership changes and leadership transfer. */
import { assert, unreachable } from '../../base/assert.ts';
import { KIB } from '../../model/limits.ts';
import { isOtherNonce, termStartAt } from './history.ts';
import { RaftLog } from './log.ts';
import type { RaftBody, RaftEntry, RaftMessage, RaftSnapshot, RaftWrite, ServerId } from './messages.ts';

const APPEND_BYTES_MAX = 256 * KIB;

export interface RaftOptions {
  readonly id: ServerId;
  /** A follower suspects a leader that is silent for this long, and a leader without a majority steps down. */
  readonly timeoutMs: number;
  /** Upper bound of the random delay before a suspicious follower campaigns. */
  readonly jitterMs: number;
  /** Monotonic time in ms. */
  now(): number;
  /** Uniform in [0, 1). */
  random(): number;
  /** The transport's opinion, which reveals a dead leader before the timeout. It never affects safety. */
  isConnected(server: ServerId): boolean;
  /** Heartbeats to or from the server may be waiting behind a large entry or a snapshot. Default: false. */
  isTransferring?(server: ServerId): boolean;
}

/** `write` must be durable before the messages are sent and before entries up to `commit` are applied. */
export interface Ready {
  readonly write: RaftWrite | null;
  readonly messages: readonly RaftMessage[];
  readonly commit: number;
}

/** What a leader knows about a follower or learner. `match` and `next` are the paper's matchIndex and nextIndex. */
interface Progress {
  match: number;
  next: number;
  heardAt: number;
  sentAt: number;
  sentCommit: number;
  /** Only heartbeats are sent while a response is outstanding. */
  inFlight: boolean;
}

type Incoming<Kind> = RaftMessage & { readonly kind: Kind };

/** After this many terms without a commit, the timeout is multiplied, for the length of so many ordinary timeouts. */
const EXTENSION = { failedTerms: 2, factorMax: 8, timeouts: 60 };

/**
 * One server of the metadata log. The Raft actor feeds it messages ({@link step}), time ({@link tick}) and proposals, and then
 * handles each {@link Ready} in order: it makes the write durable, sends the messages, and applies the committed entries.
 * `RaftLog` holds the entries and the configuration. The actor owns the file, and detects a disk that has lost data.
 *
 * A server starts as a `follower`. A voter that no longer trusts a leader becomes a `preCandidate`, and asks for pre-votes
 * without raising its term. With a majority of them, or at a leader's `timeoutNow`, it becomes a `candidate` in the next term.
 * With a majority of votes it is the `leader`, and appends a no-op entry. A higher term or a leader's message makes any server
 * a follower, and a leader also steps down when it stops hearing from a majority. A learner is a follower outside `log.voters`.
 *
 * Invariants:
 * - The term and the commit index never decrease, and a server votes for at most one server in a term. A candidate or
 *   leader has voted for itself.
 * - `log.snapshot.index <= commit <= log.lastIndex`. The terms of the entries never decrease, and none exceeds `term`.
 * - A committed entry is never replaced. If a leader contradicts one, some disk has lost data, and {@link hasDiverged} is set.
 * - Only a leader creates entries, and it commits by majority only those of its own term (Raft paper, section 5.4.2).
 * - A configuration applies as soon as it is appended. It differs from the previous one by one voter, and is appended only
 *   when the whole log is committed.
 * - Safety never depends on time or on the transport's opinion of a connection.
 */
export class Raft {
  readonly log: RaftLog;
  term = 0;
  commit = 0;
  leader: ServerId | null = null;
  role: 'follower' | 'preCandidate' | 'candidate' | 'leader' = 'follower';
  /** The leader's log contradicts committed entries. The server must stop, and its state is unchanged. */
  hasDiverged = false;
  readonly #options: RaftOptions;
  #vote: ServerId | null = null;
  /** The servers that have granted a vote or pre-vote in the current campaign. */
  #votes = new Set<ServerId>();
  #learners: readonly ServerId[] = [];
  readonly #progress = new Map<ServerId, Progress>();
  #leaderHeardAt = 0;
  /** When the next campaign begins, unless a leader is heard first. */
  #campaignAt: number | null = null;
  #failedElections = 0;
  /** Multiplies the timeout until the given time; see {@link #extendTimeout}. */
  #extension = { factor: 1, until: 0 };
  #messages: RaftMessage[] = [];
  /** The state in the last {@link Ready}. */
  #written: Pick<RaftWrite, 'term' | 'vote' | 'commit'> = { term: 0, vote: null, commit: 0 };

  /** @param writes the durable state. The first {@link Ready} writes it again in full. */
  constructor(options: RaftOptions, writes: readonly RaftWrite[]) {
    this.#options = options;
    this.log = new RaftLog(writes);
    const { term, vote, commit } = writes.at(-1) ?? this.#written;
    this.term = term;
    this.#vote = vote;
    this.commit = commit;
  }

  /** Creates a cluster with this server as its only voter and `data` as its initial state. */
  bootstrap(data: Uint8Array): void {
    assert(this.log.lastIndex === 0, 'only an empty server can create a cluster');
    this.term = this.commit = 1;
    this.log.install({ index: 1, term: 1, voters: [this.#options.id], data });
  }

  get id(): ServerId {
    return this.#options.id;
  }

  /** Everything that a server needs to start from this state. */
  get state(): RaftWrite {
    return { term: this.term, vote: this.#vote, commit: this.commit, ...this.log.contents };
  }

  propose(data: Uint8Array): void {
    this.#append({ term: this.term, data });
  }

  /** Servers that receive the log whether or not they vote. */
  setLearners(learners: readonly ServerId[]): void {
    this.#learners = learners;
  }

  /**
   * Takes at most one step towards the wanted voters. Requiring a fully committed log means that the previous change
   * and an entry of this term are committed. A step is taken only if the new majority is up to date.
   */
  reconfigure(wanted: readonly ServerId[]): void {
    if (this.role !== 'leader' || this.commit < this.log.lastIndex || wanted.length === 0) return;
    const { voters } = this.log;
    const { id } = this.#options;
    const added = wanted.find((server) => !voters.includes(server) && this.#isCaughtUp(server));
    const removed = voters.find((server) => server !== id && !wanted.includes(server));
    if (added === undefined && removed === undefined) {
      if (!wanted.includes(id)) this.transferLeadership();
      return;
    }
    const next = added === undefined ? voters.filter((server) => server !== removed) : [...voters, added];
    if (hasMajority(next, (server) => this.#isCaughtUp(server))) this.#append({ term: this.term, voters: next });
  }

  /** Asks an up-to-date voter to take over. Returns false if there is none. */
  transferLeadership(): boolean {
    const successor = this.log.voters.find((server) => server !== this.#options.id && this.#isCaughtUp(server));
    if (successor !== undefined) this.#send(successor, { kind: 'timeoutNow' });
    return successor !== undefined;
  }

  /** Replaces the committed entries up to `index` by the state that they produce. */
  compact(index: number, data: Uint8Array): void {
    const term = this.log.termAt(index);
    if (term === undefined || index > this.commit) return;
    const terms = this.log.terms.filter(([, first]) => first <= index);
    this.log.install({ index, term, voters: this.log.votersAt(index), data, terms });
  }

  /** Whether a follower that is responding has yet to store `index`. */
  isAwaited(index: number): boolean {
    const { timeoutMs, now } = this.#options;
    const isBehind = ({ match, heardAt }: { match: number; heardAt: number }): boolean =>
      match < index && now() - heardAt < timeoutMs;
    return this.role === 'leader' && [...this.#progress.values()].some(isBehind);
  }

  /** Returns the time in ms until the next election attempt, or infinity. */
  tick(): number {
    const { id, timeoutMs, jitterMs, random, isConnected } = this.#options;
    const now = this.#options.now();
    this.#excuseTransfers(now);
    const isHeard = (server: ServerId): boolean =>
      server === id ||
      now - (this.#progress.get(server)?.heardAt ?? now) < (isConnected(server) ? this.#patienceMs : timeoutMs);
    if (this.role === 'leader' && !hasMajority(this.log.voters, isHeard)) this.#becomeFollower(this.term);
    if (this.trustsLeader() || !this.log.voters.includes(id)) return Number.POSITIVE_INFINITY;
    this.#campaignAt ??= now + random() * jitterMs;
    if (now >= this.#campaignAt) this.#campaign(true);
    return this.#campaignAt - now;
  }

  step(message: RaftMessage): void {
    if (message.to !== this.#options.id || this.hasDiverged) return;
    // A pre-vote request and its grant carry a term that has not started.
    const isPreVote = 'preVote' in message && message.preVote && (message.kind === 'requestVote' || message.granted);
    if (message.term > this.term && !isPreVote) this.#becomeFollower(message.term);
    if (message.term < this.term) {
      // Any response tells the sender the current term.
      if (message.kind !== 'vote' && message.kind !== 'appended')
        this.#send(message.from, { kind: 'vote', preVote: false, granted: false });
      return;
    }
    switch (message.kind) {
      case 'requestVote':
        this.#handleVoteRequest(message);
        break;
      case 'vote':
        this.#handleVote(message);
        break;
      case 'append':
        this.#follow(message.from);
        this.#handleAppend(message);
        break;
      case 'installSnapshot':
        this.#follow(message.from);
        this.#handleSnapshot(message.from, message.snapshot);
        break;
      case 'appended':
        this.#handleAppended(message);
        break;
      case 'timeoutNow':
        if (this.log.voters.includes(this.#options.id)) this.#campaign(false);
        break;
      default:
        unreachable(message);
    }
  }

  takeReady(): Ready {
    if (this.role === 'leader') this.#replicate();
    const { term, commit } = this;
    const state = { term, vote: this.#vote, commit };
    assert(commit >= this.#written.commit, 'the commit index must not decrease');
    assert(
      term !== this.#written.term || this.#written.vote === null || state.vote === this.#written.vote,
      'a server must not change its vote within a term',
    );
    const changes = this.log.takeUnwritten();
    const isSame = term === this.#written.term && state.vote === this.#written.vote && commit === this.#written.commit;
    const mustWrite = !isSame || changes.snapshot !== undefined || changes.entries.length > 0;
    this.#written = state;
    return { write: mustWrite ? { ...state, ...changes } : null, messages: this.#messages.splice(0), commit };
  }

  checkInvariants(): void {
    const { log, role, id } = this;
    assert(log.snapshot.index <= this.commit, 'a snapshot must contain only committed entries');
    assert(this.commit <= log.lastIndex, 'every committed entry must be in the log');
    assert(log.lastTerm <= this.term, 'no entry may be from a future term');
    assert((role === 'leader') === (this.leader === id), 'a server names itself as leader exactly while it leads');
    assert(
      role === 'follower' || role === 'preCandidate' || this.#vote === id,
      'a candidate or leader votes for itself',
    );
    assert(role !== 'leader' || log.lastTerm === this.term, 'the last entry of a leader must be from its own term');
    for (let index = log.snapshot.index; index < log.lastIndex; index++)
      assert((log.termAt(index) as number) <= (log.termAt(index + 1) as number), 'terms must not decrease in the log');
  }

  // ---- elections

  trustsLeader(): boolean {
    const { now, isConnected } = this.#options;
    if (this.role === 'leader') return true;
    return this.leader !== null && now() - this.#leaderHeardAt < this.#patienceMs && isConnected(this.leader);
  }

  #becomeFollower(term: number): void {
    assert(term >= this.term, 'the term must not decrease');
    if (term > this.term) this.#vote = null;
    this.term = term;
    this.role = 'follower';
    this.leader = null;
    this.#progress.clear();
  }

  #follow(leader: ServerId): void {
    this.role = 'follower';
    this.leader = leader;
    this.#leaderHeardAt = this.#options.now();
    this.#campaignAt = null;
    this.#failedElections = 0;
  }

  #excuseTransfers(now: number): void {
    const { isTransferring } = this.#options;
    if (this.leader !== null && isTransferring?.(this.leader)) this.#leaderHeardAt = now;
    for (const [server, progress] of this.#progress) if (isTransferring?.(server)) progress.heardAt = now;
  }

  /** How long a connected server may be silent. */
  get #patienceMs(): number {
    const { now, timeoutMs } = this.#options;
    return now() < this.#extension.until ? this.#extension.factor * timeoutMs : timeoutMs;
  }

  /**
   * A term begins only with a majority's pre-votes. So if terms end without a commit, the servers are there, but too slow
   * for the timeout, and every further election would fail in the same way.
   */
  #extendTimeout(term: number): void {
    const { now, timeoutMs } = this.#options;
    const failedTerms = term - 1 - (this.log.termAt(this.commit) ?? term);
    if (failedTerms >= EXTENSION.failedTerms)
      this.#extension = {
        factor: Math.min(EXTENSION.factorMax, 2 * failedTerms),
        until: now() + EXTENSION.timeouts * timeoutMs,
      };
  }

  /** The delay doubles with each attempt, so that elections also succeed over slow disks and networks. */
  #postponeCampaign(): void {
    const { now, random, jitterMs } = this.#options;
    this.#campaignAt = now() + (1 + random()) * Math.min(this.#patienceMs, jitterMs * 2 ** this.#failedElections);
  }

  #campaign(preVote: boolean): void {
    const { id } = this.#options;
    const { lastIndex, lastTerm, voters } = this.log;
    const term = this.term + 1;
    if (!preVote) this.#extendTimeout(term);
    this.#postponeCampaign();
    if (preVote) this.#failedElections++;
    else {
      this.term = term;
      this.#vote = id;
    }
    this.role = preVote ? 'preCandidate' : 'candidate';
    this.leader = null;
    this.#votes = new Set();
    for (const voter of voters)
      if (voter !== id) this.#send(voter, { kind: 'requestVote', preVote, lastIndex, lastTerm }, term);
    this.#handleVote({ kind: 'vote', from: id, to: id, term, preVote, granted: true });
  }

  #handleVoteRequest({ from, term, preVote, lastIndex, lastTerm }: Incoming<'requestVote'>): void {
    const isUpToDate = (lastTerm - this.log.lastTerm || lastIndex - this.log.lastIndex) >= 0;
    const mayVote = preVote ? term > this.term && !this.trustsLeader() : (this.#vote ?? from) === from;
    const granted = isUpToDate && mayVote;
    if (granted && !preVote) {
      this.#vote = from;
      this.#extendTimeout(term);
    }
    if (granted) this.#postponeCampaign();
    this.#send(from, { kind: 'vote', preVote, granted }, granted ? term : this.term);
  }

  #handleVote({ from, term, preVote, granted }: Incoming<'vote'>): void {
    const isCurrent = preVote ? this.role === 'preCandidate' && term === this.term + 1 : this.role === 'candidate';
    if (!granted || !isCurrent) return;
    this.#votes.add(from);
    if (!hasMajority(this.log.voters, (voter) => this.#votes.has(voter))) return;
    if (preVote) this.#campaign(false);
    else {
      this.role = 'leader';
      this.leader = this.#options.id;
      this.#append({ term: this.term, nonce: 1 + Math.floor(this.#options.random() * 2 ** 31) });
    }
  }

  // ---- log replication

  #append(entry: RaftEntry): void {
    assert(this.role === 'leader', 'only the leader creates entries');
    this.log.write(this.log.lastIndex + 1, [entry]);
    this.#advanceCommit();
  }

  /** Whether the leader's entry at `index` proves that it and this server do not share a history. */
  #contradicts(index: number, term: number, nonce: number | undefined): boolean {
    if (index > this.log.lastIndex) return false;
    const [ownTerm = this.log.termAt(index), , ownNonce] = termStartAt(this.log.terms, index) ?? [];
    if (ownTerm === term) return isOtherNonce(ownNonce, nonce);
    return ownTerm !== undefined && index <= this.commit;
  }

  #handleSnapshot(from: ServerId, snapshot: RaftSnapshot): void {
    const shared = Math.min(snapshot.index, this.commit);
    const [term, , nonce] = termStartAt(snapshot.terms ?? [], shared) ?? [];
    this.hasDiverged = term !== undefined && this.#contradicts(shared, term, nonce);
    if (this.hasDiverged) return;
    if (snapshot.index > this.commit) this.log.install(snapshot);
    this.commit = Math.max(this.commit, snapshot.index);
    this.#send(from, { kind: 'appended', accepted: true, index: snapshot.index });
  }

  #handleAppend({ from, previousIndex, previousTerm, previousNonce, entries, commit }: Incoming<'append'>): void {
    this.hasDiverged =
      this.#contradicts(previousIndex, previousTerm, previousNonce) ||
      entries.some(({ term, nonce }, at) => this.#contradicts(previousIndex + 1 + at, term, nonce));
    if (this.hasDiverged) return;
    if (previousIndex > this.commit && this.log.termAt(previousIndex) !== previousTerm) {
      this.#send(from, { kind: 'appended', accepted: false, index: this.commit });
      return;
    }
    const first = previousIndex + 1;
    const conflict = entries.findIndex(
      ({ term }, at) => first + at > this.commit && this.log.termAt(first + at) !== term,
    );
    if (conflict >= 0) this.log.write(first + conflict, entries.slice(conflict));
    const index = previousIndex + entries.length;
    this.commit = Math.max(this.commit, Math.min(commit, index));
    this.#send(from, { kind: 'appended', accepted: true, index });
  }

  #handleAppended({ from, accepted, index }: Incoming<'appended'>): void {
    const progress = this.#progress.get(from);
    if (progress === undefined) return;
    progress.heardAt = this.#options.now();
    progress.inFlight = false;
    progress.match = Math.max(progress.match, index);
    progress.next = accepted ? Math.max(progress.next, index + 1) : index + 1;
    this.#advanceCommit();
  }

  /** Only entries of the current term commit by counting replicas (Raft paper, section 5.4.2). */
  #advanceCommit(): void {
    for (let index = this.log.lastIndex; index > this.commit && this.log.termAt(index) === this.term; index--) {
      const hasEntry = (voter: ServerId): boolean =>
        voter === this.#options.id || (this.#progress.get(voter)?.match ?? 0) >= index;
      if (hasMajority(this.log.voters, hasEntry)) this.commit = index;
    }
  }

  #isCaughtUp(server: ServerId): boolean {
    if (server === this.#options.id) return true;
    return this.#progress.get(server)?.match === this.log.lastIndex && this.#options.isConnected(server);
  }

  #replicate(): void {
    const now = this.#options.now();
    const servers = new Set([...this.log.voters, ...this.#learners]);
    servers.delete(this.#options.id);
    for (const server of this.#progress.keys()) if (!servers.has(server)) this.#progress.delete(server);
    for (const server of servers) {
      const fresh = { match: 0, next: this.log.lastIndex, heardAt: now, sentAt: now, sentCommit: 0, inFlight: false };
      const progress = this.#progress.get(server) ?? fresh;
      this.#progress.set(server, progress);
      const hasNews = progress.next <= this.log.lastIndex || progress.sentCommit < this.commit;
      if ((!hasNews || progress.inFlight) && now - progress.sentAt < this.#options.timeoutMs / 5) continue;
      this.#send(server, this.#nextMessage(progress));
      Object.assign(progress, { sentAt: now, sentCommit: this.commit, inFlight: true });
    }
  }

  #nextMessage(progress: Progress): RaftBody {
    const { snapshot } = this.log;
    if (progress.next <= snapshot.index) {
      progress.next = snapshot.index + 1;
      if (!progress.inFlight) return { kind: 'installSnapshot', snapshot };
    }
    const previousIndex = progress.next - 1;
    const entries: RaftEntry[] = [];
    for (let bytes = 0; !progress.inFlight && bytes < APPEND_BYTES_MAX && progress.next <= this.log.lastIndex; ) {
      const entry = this.log.entry(progress.next++) as RaftEntry;
      entries.push(entry);
      bytes += entry.data?.length ?? 0;
    }
    const previousTerm = this.log.termAt(previousIndex) as number;
    const previousNonce = termStartAt(this.log.terms, previousIndex)?.[2];
    return { kind: 'append', previousIndex, previousTerm, previousNonce, entries, commit: this.commit };
  }

  #send(to: ServerId, body: RaftBody, term = this.term): void {
    this.#messages.push({ ...body, from: this.#options.id, to, term });
  }
}

function hasMajority(voters: readonly ServerId[], counts: (voter: ServerId) => boolean): boolean {
  return 2 * voters.filter(counts).length > voters.length;
}
