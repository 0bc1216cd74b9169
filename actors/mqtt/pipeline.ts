/** The order in which an MQTT connection executes its client's packets, and responds to them. */

import { assert } from '../../src/base/assert.ts';
import type { Fault } from '../../src/model/faults.ts';
import { KIB } from '../../src/model/limits.ts';
import type { NewMessage, PublishOutcome } from '../../src/model/message.ts';
import { REASON } from '../../src/protocols/mqtt/reasons.ts';
import type { Denials } from '../batcher/contract.ts';
import type { PublishReceiver } from '../connection/push-publishes.ts';
import {
  type ExactlyOnceOutcome,
  type ExactlyOnceStep,
  type LinkCommand,
  type SubscriptionChange,
  TOO_MANY_RETAINED,
} from './contract.ts';
import { affects, mayPass, provisionalOf } from './reordering.ts';
import type { Passed, RetainedLoad } from './retained-gate.ts';

/** The response that a packet is owed. Without a message, `outcome` is known in advance. */
export interface Entry extends Pick<ExactlyOnceStep, 'packetId'> {
  response: 'none' | 'puback' | 'pubrec' | 'pubcomp' | 'pingresp';
  /** The topic name of a PUBLISH; after rewriting, unless it was refused. */
  readonly name?: string;
  /** Set if the message goes through memory. See `followsLog` in {@link RelayRequest}. */
  readonly via?: 'relay' | 'relayAfterLog' | undefined;
  message: NewMessage | null;
  outcome: ExactlyOnceOutcome;
}

export interface PipelineOwner {
  readonly client: string;
  /** Messages that have waited while this changed are checked again with `deny`. */
  readonly rightsVersion: number;
  deny(name: string, message: NewMessage): Fault | null;
  publish(messages: readonly NewMessage[], receiver: PublishReceiver): void;
  relay(messages: readonly NewMessage[], followsLog: boolean, done: () => void): void;
  /** May call back at once. */
  passRetained(load: RetainedLoad, done: Passed): void;
  /** `done` gets undefined if the command failed, which also closes the connection. */
  command(command: LinkCommand, done: (result: unknown) => void): void;
  respond(entry: Entry): void;
}

const STAGE_BYTES_MAX = 256 * KIB;
/** The connection stops reading at this backlog. */
const BYTES_MAX = 1024 * KIB;
/** Heap costs on top of the packet's size. The payloads of a stage pin the slab of their socket read. */
const ENTRY_BYTES = 256;
const STAGE_BYTES = 8 * KIB;
/** How far back to look for the message that has made a subscription wait. */
const RECENT_MESSAGES = 20;

const messageOf = ({ message }: Entry): NewMessage | null => message;

const stepOf = ({ packetId, message, response }: Entry): ExactlyOnceStep =>
  message === null && response === 'pubrec' ? { packetId, message, isRefused: true } : { packetId, message };

const plainStepOf = ({ packetId, message }: Entry): ExactlyOnceStep => ({ packetId, message, isPlain: true });

/** Consecutive packets that take the same path, and start and finish together. */
class Stage implements PublishReceiver {
  kind: 'publish' | 'exactlyOnce' | 'command' | 'fence';
  /** Set if the kind is `command`. */
  command: LinkCommand | null = null;
  entries: Entry[];
  /** The entries whose packet ids the coordinator has to look at. */
  exactlyOnce: Set<Entry> | null = null;
  bytes = 0;
  /** The messages with the retain flag: how many go through the log, and those that do not. */
  retained = 0;
  relayedRetained: Entry[] | null = null;
  /** Messages that go through memory. */
  relayed = 0;
  /** How many of its paths have not finished: that to the log or the coordinator, and that through memory. */
  open = 0;
  /** The retained messages that may need room in the store before the stage can run. */
  claims: { readonly entry: Entry; readonly name: string }[] | null = null;
  state: 'waiting' | 'claiming' | 'claimed' | 'running' | 'done' = 'waiting';
  next: Stage | null = null;
  previous: Stage | null = null;
  /** How many of its changes have a provisional subscription in an earlier stage. */
  provided = 0;
  /** The version of the access rules under which its oldest message was checked. */
  rightsVersion: number;
  readonly #owner: PipelineOwner;

  constructor(owner: PipelineOwner, kind: Stage['kind'], entries: Entry[], rightsVersion = 0) {
    this.#owner = owner;
    this.rightsVersion = rightsVersion;
    this.kind = kind;
    this.entries = entries;
  }

  get hasMessages(): boolean {
    return this.kind === 'publish' || this.kind === 'exactlyOnce';
  }

  /** Its changes of subscriptions, if it takes more. */
  get openChanges(): SubscriptionChange[] | null {
    const { command, state, bytes } = this;
    return command?.op === 'changes' && state === 'waiting' && bytes < STAGE_BYTES_MAX ? command.changes : null;
  }

  denials(): Denials {
    return this.entries.flatMap(({ name, message }) =>
      message === null ? [] : this.#owner.deny(name as string, message),
    );
  }

  published(outcomes: readonly PublishOutcome[]): void {
    let count = 0;
    for (const entry of this.entries) {
      const outcome = entry.message === null ? undefined : outcomes[count++];
      if (outcome !== undefined && 'fault' in outcome) entry.outcome = outcome.fault;
    }
    assert(outcomes.length === count, 'a message without an outcome would be acknowledged');
    this.finished();
  }

  finished(): void {
    assert(this.state === 'running' && this.open > 0, 'each path of a running stage must finish once');
    if (--this.open === 0) this.state = 'done';
  }
}

/**
 * Executes a connection's packets in order, while many of them are in flight. `MqttConnection` and its `Publisher`
 * check each packet and add it here, and the connection calls `advance` after each turn. The pipeline only decides when
 * work starts and when it is answered. `Publisher` chooses a message's partition and path, and the owner sends and
 * encodes.
 *
 * Packets form a list of stages, of four kinds:
 * - `publish`: messages for the log or the relay, and packets that only need a response, such as PINGREQ.
 * - `exactlyOnce`: the QoS 2 packets of a persistent session, which go through its coordinator. Messages that wait
 *   beside them take the same path, so that they share its writes.
 * - `command`: a request to the session's coordinator, such as consecutive changes of subscriptions.
 * - `fence`: no work. It separates publishes that take different paths, for example to different partitions.
 *
 * A stage is `waiting`, then `running`, then `done`. One with retained messages is `claiming` and `claimed` before it
 * runs, while it asks the retained store for room. After a failure, `abort` makes the stages that have not started
 * `done`, without responses, so that they cannot overtake a message that the client will send again.
 *
 * Invariants:
 * - Stages start in the order of the list, and only a waiting stage takes further packets.
 * - Several `publish` stages may run at once. Any other stage runs alone, once it is the first, and holds back the
 *   rest.
 * - Stages may finish in any order, but only the first one responds and leaves the list. Acknowledgements thus have the
 *   order of their PUBLISH packets [MQTT-4.6.0-2], and a message is acknowledged only once it has an outcome. Only a
 *   PINGRESP may leave early (`takePings`).
 * - Messages start in the order of their packets, and so do changes of subscriptions. A message and a change may pass
 *   each other only as reordering.ts allows. Only a fence keeps a relayed message from overtaking one that goes through
 *   the log.
 * - A message is checked again before it starts if the access rules have changed while it waited (`#recheck`).
 * - `bytes` and `fences` are sums over the listed stages, so both are 0 when the pipeline is idle.
 */
export class Pipeline {
  readonly #owner: PipelineOwner;
  #first: Stage | null = null;
  #last: Stage | null = null;
  /** Estimated memory of the unfinished packets. */
  bytes = 0;
  /** Number of unfinished fences. */
  fences = 0;

  constructor(owner: PipelineOwner) {
    this.#owner = owner;
  }

  get idle(): boolean {
    return this.#first === null;
  }

  get full(): boolean {
    return this.bytes >= BYTES_MAX;
  }

  /** Whether an unfinished stage needs the connection to be attached to its session. */
  get needsSession(): boolean {
    for (let stage = this.#first; stage !== null; stage = stage.next)
      if (stage.kind === 'exactlyOnce' || (stage.command !== null && stage.command.op !== 'handover')) return true;
    return false;
  }

  /**
   * Adds a PUBLISH, PUBREL or PINGREQ to the last stage, or to a new one.
   * @param claim the topic name, if the message is to be retained.
   */
  add(kind: 'publish' | 'exactlyOnce', entry: Entry, packetBytes: number, retain = false, claim?: string): void {
    let stage = this.#last;
    if (stage?.openChanges && entry.message !== null) stage = this.#passChanges(stage, kind, entry);
    if (stage !== null && this.#takes(stage, kind)) stage.entries.push(entry);
    else stage = this.#append(new Stage(this.#owner, kind, [entry], this.#owner.rightsVersion));
    if (kind === 'exactlyOnce') {
      stage.kind = kind;
      stage.exactlyOnce = (stage.exactlyOnce ?? new Set()).add(entry);
    }
    if (entry.via !== undefined) stage.relayed++;
    if (retain && entry.via === undefined) stage.retained++;
    else if (retain) {
      stage.relayedRetained ??= [];
      stage.relayedRetained.push(entry);
    }
    if (claim !== undefined) {
      stage.claims ??= [];
      stage.claims.push({ entry, name: claim });
    }
    this.#charge(stage, ENTRY_BYTES + packetBytes);
  }

  /**
   * A hub may subscribe to each name that it has just published to. Its next messages then join the stage before those
   * subscriptions, which this returns.
   */
  #passChanges(last: Stage, kind: 'publish' | 'exactlyOnce', entry: Entry): Stage | null {
    const { previous: stage, openChanges: changes } = last;
    const earlier = stage?.previous?.openChanges;
    if (!stage || !changes || !earlier) return null;
    // A single such subscription costs one write, and keeps its exact place among the packets.
    const earlierMessages = stage.previous?.previous?.entries.slice(-RECENT_MESSAGES) ?? [];
    if (!affects(earlier[0] as SubscriptionChange, earlierMessages)) return null;
    if (!this.#takes(stage, kind) || !mayPass(entry, changes)) return null;
    for (const change of changes.slice(last.provided))
      earlier.push(provisionalOf(change, stage.entries, this.#owner.client));
    last.provided = changes.length;
    return stage;
  }

  /** Messages that can start at once keep the direct path, which is shorter and does not depend on the session. */
  #takes(stage: Stage, kind: 'publish' | 'exactlyOnce'): boolean {
    if (stage.state !== 'waiting' || stage.bytes >= STAGE_BYTES_MAX) return false;
    if (stage.kind === kind) return true;
    return stage.hasMessages && this.needsSession;
  }

  /** A hub may publish between its SUBSCRIBEs, so a change passes the waiting messages that it does not match. */
  addChange(change: SubscriptionChange, packetBytes: number): void {
    const last = this.#last;
    const passes = last?.hasMessages && last.state === 'waiting' && !affects(change, last.entries);
    const stage = passes ? last.previous : last;
    if (stage?.openChanges) {
      stage.openChanges.push(change);
      this.#charge(stage, ENTRY_BYTES + packetBytes);
    } else this.addCommand({ op: 'changes', changes: [change] }, packetBytes);
  }

  addCommand(command: LinkCommand, packetBytes: number): void {
    const stage = this.#append(new Stage(this.#owner, 'command', []));
    stage.command = command;
    this.#charge(stage, packetBytes);
  }

  /** Later publishes start only after the earlier ones have finished. */
  addFence(): void {
    if (this.idle) return;
    this.#append(new Stage(this.#owner, 'fence', []));
    this.fences++;
  }

  /** Responds to finished work and starts what may run now. */
  advance(): void {
    do {
      for (let stage = this.#first; stage?.state === 'done'; stage = this.#first) {
        this.#first = stage.next;
        if (this.#first === null) this.#last = null;
        else this.#first.previous = null;
        // A finished stage in the old generation would keep all its successors from being collected young.
        stage.next = null;
        this.bytes -= stage.bytes;
        if (stage.kind === 'fence') this.fences--;
        for (const entry of stage.entries) this.#owner.respond(entry);
      }
      this.#startReady();
    } while (this.#first?.state === 'done');
    assert(this.#first !== null || (this.bytes === 0 && this.fences === 0), 'an idle pipeline must hold nothing');
  }

  /** Returns the number of PINGREQs that wait, which the caller now has to answer. */
  takePings(): number {
    let count = 0;
    for (let stage = this.#first; stage !== null; stage = stage.next)
      for (const entry of stage.entries) {
        if (entry.response !== 'pingresp') continue;
        entry.response = 'none';
        count++;
      }
    return count;
  }

  /** Drops the packets that have not started. They could overtake an earlier message whose fate is unknown. */
  abort(): void {
    for (let stage = this.#first; stage !== null; stage = stage.next) {
      if (stage.state === 'running' || stage.state === 'done') continue;
      stage.entries = [];
      stage.state = 'done';
    }
  }

  checkInvariants(): void {
    const sums = { bytes: 0, fences: 0 };
    let previous: Stage | null = null;
    let isHeldBack = false;
    for (let stage = this.#first; stage !== null; previous = stage, stage = stage.next) {
      const { kind, state } = stage;
      assert(stage.previous === previous, 'the stages must be linked both ways');
      assert(state !== 'running' || !isHeldBack, 'a stage must not overtake one that waits or runs alone');
      assert(state !== 'running' || kind === 'publish' || previous === null, 'only publishes may run beside others');
      isHeldBack ||= kind !== 'publish' || (state !== 'running' && state !== 'done');
      sums.bytes += stage.bytes;
      if (kind === 'fence') sums.fences++;
    }
    assert(previous === this.#last, 'the list must end with the last stage');
    assert(sums.bytes === this.bytes && sums.fences === this.fences, 'the sums must agree with the stages');
  }

  #append(stage: Stage): Stage {
    if (this.#last === null) this.#first = stage;
    else this.#last.next = stage;
    stage.previous = this.#last;
    this.#last = stage;
    this.#charge(stage, STAGE_BYTES);
    return stage;
  }

  #charge(stage: Stage, bytes: number): void {
    stage.bytes += bytes;
    this.bytes += bytes;
  }

  #startReady(): void {
    for (let stage = this.#first; stage !== null; stage = stage.next) {
      if (stage.state === 'waiting' && (stage.retained > 0 || stage.relayedRetained !== null)) this.#claim(stage);
      if (stage.state === 'claiming') return;
      const isReady = stage.state === 'waiting' || stage.state === 'claimed';
      if (stage.kind !== 'publish') {
        if (stage !== this.#first || !isReady) return;
        if (stage.command !== null) this.#command(stage, stage.command);
        else if (stage.kind === 'exactlyOnce') this.#sendThroughSession(stage);
        else stage.state = 'done';
        return;
      }
      if (isReady) this.#publish(stage);
    }
  }

  /** Refuses the messages whose right was revoked while they waited. */
  #recheck(stage: Stage): void {
    const { rightsVersion } = this.#owner;
    if (rightsVersion === stage.rightsVersion) return;
    stage.rightsVersion = rightsVersion;
    for (const entry of stage.entries) {
      const denial = entry.message && this.#owner.deny(entry.name as string, entry.message);
      if (denial === null) continue;
      if (entry.via !== undefined) stage.relayed--;
      entry.message = null;
      entry.outcome = denial;
    }
  }

  /** Asks the retained store to admit the stage's retained messages. A refused one gets the fault as its outcome. */
  #claim(stage: Stage): void {
    this.#recheck(stage);
    const claims = stage.claims?.filter(({ entry }) => entry.message !== null) ?? [];
    stage.state = 'claiming';
    this.#owner.passRetained(
      {
        stored: stage.retained,
        claims: claims.map(({ entry, name }) => [name, entry.message?.deliverAt ?? 0]),
        relayed: () => {
          this.#recheck(stage);
          return stage.relayedRetained?.flatMap(({ message }) => message ?? []) ?? [];
        },
      },
      (refusals) => {
        for (const [index, { entry }] of claims.entries()) {
          const refusal = refusals[index];
          if (!refusal || (entry.response === 'none' && refusal.message === TOO_MANY_RETAINED.message)) continue;
          entry.message = null;
          entry.outcome = refusal;
        }
        if (stage.state === 'claiming') stage.state = 'claimed';
      },
    );
  }

  #start(stage: Stage): void {
    assert(stage.state === 'waiting' || stage.state === 'claimed', 'a stage must start once, after its claims');
    this.#recheck(stage);
    stage.state = 'running';
    stage.open = 1;
    if (stage.relayed > 0) this.#relay(stage);
  }

  #publish(stage: Stage): void {
    this.#start(stage);
    const all = stage.entries.map(messageOf);
    const messages = all.includes(null) ? all.filter((message) => message !== null) : (all as NewMessage[]);
    if (messages.length > 0) this.#owner.publish(messages, stage);
    else stage.finished();
  }

  /** These messages need no response, so their entries leave the stage. */
  #relay(stage: Stage): void {
    const messages: NewMessage[] = [];
    const others: Entry[] = [];
    let followsLog = false;
    for (const entry of stage.entries) {
      if (entry.via === undefined || entry.message === null) others.push(entry);
      else messages.push(entry.message);
      followsLog ||= entry.via === 'relayAfterLog';
    }
    stage.entries = others;
    stage.open++;
    this.#owner.relay(messages, followsLog, () => stage.finished());
  }

  #sendThroughSession(stage: Stage): void {
    this.#start(stage);
    const { exactlyOnce, rightsVersion } = stage;
    const entries = stage.entries.filter((entry) => entry.message !== null || exactlyOnce?.has(entry));
    const steps = entries.map((entry) => (exactlyOnce?.has(entry) ? stepOf(entry) : plainStepOf(entry)));
    this.#owner.command({ op: 'exactlyOnce', steps, rightsVersion }, (result) => {
      if (result === undefined) {
        stage.entries = [];
        this.abort();
      } else
        for (const [index, entry] of entries.entries()) {
          const outcome = (result as ExactlyOnceOutcome[])[index] as ExactlyOnceOutcome;
          if (!steps[index]?.isRefused || outcome === REASON.success) entry.outcome = outcome;
        }
      stage.finished();
    });
  }

  #command(stage: Stage, command: LinkCommand): void {
    stage.state = 'running';
    this.#owner.command(command, (result) => {
      if (result === undefined && command.op === 'handover') this.abort();
      stage.state = 'done';
    });
  }
}
