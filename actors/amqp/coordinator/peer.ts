/** A secondary as the primary sees it. One sync is in flight, and the next covers all that has happened meanwhile. */
import type { PartitionId, TopicId } from '../../../src/model/ids.ts';
import { type Cut, isBelow, isSameCut, latestOf, type RecordPosition } from './cut.ts';
import type { Environment } from './environment.ts';
import { PeerSelections } from './peer-selections.ts';
import { askPeer, NO_PRESSURE, RETRY_MS, type SyncCommand, type Synced } from './sync.ts';

export interface PeerOwner {
  readonly environment: Environment;
  /** Counts the primary's news: routed records, committed steps, and changes of topics or pressure. */
  readonly round: number;
  position(): Cut;
  /** The news for a secondary that has this version. It is incomplete if the committed steps do not fit one sync. */
  newsAfter(version: number): {
    command: Omit<SyncCommand, 'rejected' | 'rejectedFrom' | 'selections'>;
    isComplete: boolean;
  };
  synced(followsMore: boolean): void;
}

/** Beyond this many, the secondary is told that the outcomes are unknown. */
const REJECTED_MAX = 50_000;

export class Peer {
  readonly log: PartitionId;
  readonly selections: PeerSelections;
  readonly #owner: PeerOwner;
  #isBusy = false;
  #dueRound = 0;
  #rejected: RecordPosition[] = [];
  #rejectedFrom: Cut | null;
  /** Its latest answer, and the round that this has completed. */
  state: Synced;
  round = 0;
  /** The steps up to this version are in effect. If it restarts without them, it stores no message until it has them again. */
  applied = 0;
  /** It has asked for syncs since the latest was sent. */
  isWoken = false;
  /** Its queues have messages for which no sync has been requested. */
  hasArrivals = false;

  constructor(owner: PeerOwner, log: PartitionId, version: number) {
    this.#owner = owner;
    this.log = log;
    this.selections = new PeerSelections(owner.environment);
    this.state = { version, stalled: false, publishing: false, follows: [], pressure: NO_PRESSURE };
    this.#rejectedFrom = owner.position();
  }

  has(version: number): boolean {
    return Math.max(this.applied, this.state.version) >= version || this.state.stalled;
  }

  /** No sync is in flight, and none is due. */
  get isIdle(): boolean {
    return !this.#isBusy;
  }

  follows(topic: TopicId): boolean {
    return this.state.follows.includes(topic);
  }

  /** A queue of the primary has refused the record, which this secondary may have to confirm. */
  noteRejected(position: RecordPosition): void {
    if (this.#rejected.length >= REJECTED_MAX) this.#rejectedFrom = null;
    else this.#rejected.push(position);
  }

  /** Brings the secondary up to the present round. */
  sync(): void {
    this.#dueRound = this.#owner.round;
    this.hasArrivals = false;
    this.#send();
  }

  #send(): void {
    if (this.#isBusy || this.round >= this.#dueRound) return;
    const owner = this.#owner;
    const { host } = owner.environment;
    const { command: news, isComplete } = owner.newsAfter(this.state.version);
    const position = owner.position();
    const selections = this.selections.upTo(position);
    const command = { ...news, rejected: [...this.#rejected], rejectedFrom: this.#rejectedFrom, selections };
    // A secondary that has to stop at a step gets the records behind it again.
    if (isSameCut(news.upTo, position)) this.selections.restart(position);
    const round = isComplete ? owner.round : this.round;
    if (this.#rejectedFrom === null) {
      this.#rejected = [];
      this.#rejectedFrom = position;
    }
    this.#isBusy = true;
    this.isWoken = false;
    askPeer<Synced>(owner.environment, this.log, command, (answer) => {
      if (answer.ok) this.#answered(answer.value, command.upTo, round);
      else host.after(RETRY_MS, () => this.#continue());
    });
  }

  #answered(state: Synced, upTo: Cut, round: number): void {
    const followsMore = state.follows.some((topic) => !this.follows(topic));
    this.state = state;
    // Requests do not wait for a stalled secondary, so that its queues can still be consumed, purged and deleted.
    this.round = state.stalled ? this.#owner.round : round;
    if (!state.stalled && this.#rejectedFrom !== null) {
      this.#rejected = this.#rejected.filter((position) => !isBelow(position, upTo));
      this.#rejectedFrom = latestOf(this.#rejectedFrom, upTo);
    }
    // The primary may have routed more before it learned that the secondary waits.
    if (state.publishing) this.#dueRound = this.#owner.round;
    this.#owner.synced(followsMore);
    this.#continue();
  }

  #continue(): void {
    this.#isBusy = false;
    this.#send();
  }
}
