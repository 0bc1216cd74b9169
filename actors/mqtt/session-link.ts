/**
 * A connection's side of its session: the commands and progress reports that go to the session's coordinator. If that
 * coordinator fails or moves in a cluster, the link resumes the session at the next one and repeats the command that
 * was under way, so the client stays connected.
 */
import type { Address, Down } from '../../runtime/actor.ts';
import { type Fault, fault, MOVED, type Result } from '../../src/model/faults.ts';
import { coordinatorOfScope } from '../../src/model/queues/queue.ts';
import { PACKET_ID_MAX } from '../../src/protocols/mqtt/packets.ts';
import type { PushConnection } from '../connection/push-connection.ts';
import { leaderAddress } from '../messaging/leaders.ts';
import { NO_REPLY, type QueueCoordinatorRequest, queueCoordinatorAddress } from '../queue-coordinator/contract.ts';
import { ask, PATIENCE_MS, retryLater } from './asking.ts';
import {
  ACK,
  type ConnectCommand,
  type Connected,
  type DisconnectCommand,
  type LinkCommand,
  MQTT_EXTENSION,
  OUTPUT_WINDOW_BYTES,
  type ResumeCommand,
  type Resumed,
  type SessionPush,
} from './contract.ts';

export interface LinkOwner {
  /** The session cannot continue, so the connection must close. */
  lost(text: string, isTakenOver: boolean): void;
  remap(mappings: Connected['mappings']): void;
}

/** The coordinator confirms only every fourth report. Reading pauses while this many are unconfirmed. */
const REPORTS_PER_CONFIRMATION = 4;
const REPORTS_IN_FLIGHT_MAX = 2 * REPORTS_PER_CONFIRMATION;
/** Reading also pauses while this many acknowledgements wait for the next coordinator. */
const ACKS_MAX = 20_000;
const INTERRUPTED = fault('UNAVAILABLE', 'the session is moving; reconnect to resume it');

/** What is left of a command after this many of its packets were acknowledged; null if nothing is. */
function restOf(command: LinkCommand, acknowledged: number, failure: Fault): LinkCommand | null {
  // The messages may have been stored, and QoS 0 must not arrive twice.
  if (command.op === 'exactlyOnce' && !failure.moved)
    return {
      ...command,
      steps: command.steps.map((step) => (step.packetId === 0 ? { ...step, message: null } : step)),
    };
  if (command.op !== 'changes') return command;
  let left = acknowledged;
  const changes = command.changes.filter(({ packetId }) => (packetId === 0 ? left <= 0 : left-- <= 0));
  return changes.length === 0 ? null : { op: 'changes', changes };
}

export class SessionLink {
  readonly #link: PushConnection;
  readonly #owner: LinkOwner;
  readonly #client: string;
  /** Null if the session cannot be resumed, or must not be any more. */
  #resume: Pick<ResumeCommand, 'connect' | 'id' | 'hasWill'> | null;
  #coordinator: Address<QueueCoordinatorRequest>;
  /** Set while the session is being resumed: what to do afterwards. */
  #waiting: (() => void)[] | null = null;
  /** Counts the interruptions. */
  #generation = 0;
  #acks: number[] = [];
  #denied: { count: number; readonly topic: string } | null = null;
  #unreportedBytes = 0;
  #wasPaced = false;
  #reportsInFlight = 0;
  #lastPacketId = 0;
  /** SUBACK and UNSUBACK packets since the last command was sent. */
  #acknowledged = 0;
  #isLeaving = false;
  /** See {@link ResumeCommand.history}. */
  #pushes = 0;
  #reported = 0;
  #unconfirmed: number[] = [];
  #unacknowledged = 0;

  constructor(
    link: PushConnection,
    owner: LinkOwner,
    coordinator: Address<QueueCoordinatorRequest>,
    command: ConnectCommand,
    { resumeId: id }: Connected,
  ) {
    this.#link = link;
    this.#owner = owner;
    this.#client = command.clientId;
    this.#coordinator = coordinator;
    this.#resume =
      id === undefined ? null : { connect: { ...command, will: null }, id, hasWill: command.will !== null };
  }

  get isCongested(): boolean {
    return this.#reportsInFlight >= REPORTS_IN_FLIGHT_MAX || (this.#waiting !== null && this.#acks.length >= ACKS_MAX);
  }

  /**
   * An attempt that failed here may have succeeded at a coordinator. Its packets would precede the CONNACK
   * [MQTT-3.2.0-1], or carry packet ids that the session now uses for other messages.
   */
  isCurrent({ name }: Address): boolean {
    return this.#waiting === null && name === this.#coordinator.name;
  }

  /** Call for the packets that go to the socket. */
  forwarded(
    bytes: number,
    { lastPacketId, acknowledged, started }: SessionPush & { readonly type: 'mqttPackets' },
  ): void {
    this.#unreportedBytes += bytes;
    this.#lastPacketId = lastPacketId;
    this.#acknowledged += acknowledged;
    this.#unacknowledged += started;
    this.#pushes++;
  }

  acknowledge(ack: number): void {
    this.#acks.push(ack);
  }

  /** A message of the client was denied. */
  denied(topic: string): void {
    this.#denied ??= { count: 0, topic };
    this.#denied.count++;
  }

  down({ address, reason }: Down): void {
    if (this.isCurrent(address)) this.#interrupt(reason === 'moved' ? MOVED : INTERRUPTED);
  }

  /** Another connection has the session. */
  replaced(): void {
    this.#resume = null;
  }

  /** Without this, the client's next connection could take the session over first, which would publish the will. */
  discardWill(): void {
    this.#resume &&= { ...this.#resume, hasWill: false };
    this.#whenLinked(() => this.#tell({ op: 'progress', acks: [], writtenBytes: 0, discardsWill: true }));
  }

  report(): void {
    if (this.#waiting !== null) return;
    const { isPaced } = this.#link;
    const hasNews = this.#acks.length > 0 || this.#denied !== null || (isPaced && !this.#wasPaced);
    const writtenBytes = this.#link.refill(OUTPUT_WINDOW_BYTES, this.#unreportedBytes, hasNews);
    this.#wasPaced = isPaced;
    if (!hasNews && writtenBytes === 0) return;
    const command: LinkCommand = { op: 'progress', acks: this.#acks, writtenBytes, denied: this.#denied, isPaced };
    if (this.#resume !== null) this.#noteReported(this.#acks);
    this.#acks = [];
    this.#denied = null;
    this.#unreportedBytes -= writtenBytes;
    if (++this.#reportsInFlight % REPORTS_PER_CONFIRMATION === 0) this.#reportAndConfirm(command);
    else this.#tell(command);
  }

  #tell(command: LinkCommand): void {
    this.#link.context.tell(this.#coordinator, {
      type: 'queueRequest',
      request: NO_REPLY,
      ask: { call: 'queueCommand', extension: MQTT_EXTENSION, scope: this.#client, command },
    });
  }

  /** One command may be under way at a time. `done` gets undefined if the session is lost. */
  command(command: LinkCommand, done: (result: unknown) => void): void {
    const until = this.#link.context.monotonic() + PATIENCE_MS;
    const attempt = (rest: LinkCommand): void =>
      this.#whenLinked(() => {
        const generation = this.#generation;
        this.#acknowledged = 0;
        ask(this.#link, this.#client, rest, (result) => {
          // After an interruption, the packets that the coordinator has sent may have been discarded.
          if (result.ok && (generation === this.#generation || rest.op !== 'changes')) return done(result.value);
          const failure = result.ok ? INTERRUPTED : result.fault;
          const left = restOf(rest, this.#acknowledged, failure);
          if (this.#link.context.monotonic() >= until) this.#resume = null;
          if (generation === this.#generation || this.#resume === null) this.#interrupt(failure);
          if (this.#resume === null) done(undefined);
          else if (left === null) done(null);
          else attempt(left);
        });
      });
    attempt(command);
  }

  disconnect(command: DisconnectCommand, done: () => void): void {
    this.#whenLinked(() => {
      const generation = this.#generation;
      this.#isLeaving = true;
      this.report();
      ask(this.#link, this.#client, command, (result) => {
        if (result.ok || !result.fault.moved || this.#resume === null) {
          this.#resume = null;
          return done();
        }
        if (generation === this.#generation) this.#interrupt(result.fault);
        this.disconnect(command, done);
      });
    });
  }

  #noteReported(acks: readonly number[]): void {
    this.#reported += acks.length;
    for (const ack of acks) {
      this.#unconfirmed.push(ack);
      if ((ack & ~PACKET_ID_MAX) === ACK.puback && this.#unacknowledged > 0) this.#unacknowledged--;
    }
  }

  #whenLinked(run: () => void): void {
    if (this.#waiting === null) run();
    else this.#waiting.push(run);
  }

  #reportAndConfirm(command: LinkCommand): void {
    const generation = this.#generation;
    const reported = this.#reported;
    ask(this.#link, this.#client, command, (result) => {
      if (generation !== this.#generation) return;
      this.#reportsInFlight -= REPORTS_PER_CONFIRMATION;
      if (!result.ok) this.#interrupt(result.fault);
      else this.#unconfirmed.splice(0, this.#unconfirmed.length - (this.#reported - reported));
    });
  }

  #interrupt(why: Fault): void {
    if (this.#resume === null || !why.retryable || (this.#isLeaving && !why.moved)) this.#lose(why.message, false);
    else if (this.#waiting === null) {
      this.#waiting = [];
      this.#generation++;
      this.#reportsInFlight = 0;
      this.#resumeLater(this.#link.context.monotonic() + PATIENCE_MS, why);
    }
  }

  #resumeLater(until: number, why: Fault): void {
    const { context, services } = this.#link;
    const attempt = (): void => {
      if (this.#resume === null) {
        this.#lose(INTERRUPTED.message, false);
        return;
      }
      const log = coordinatorOfScope(this.#client);
      const coordinator = leaderAddress(services.metadata, log, queueCoordinatorAddress);
      const command: ResumeCommand = {
        op: 'resume',
        ...this.#resume,
        lastPacketId: this.#lastPacketId,
        acks: [...this.#acks],
        history: {
          pushes: this.#pushes,
          reported: this.#reported,
          unconfirmed: this.#unconfirmed,
          unacknowledged: this.#unacknowledged,
        },
      };
      ask(this.#link, this.#client, command, (result: Result<Resumed>) => {
        if (!result.ok && result.fault.retryable && context.monotonic() < until) this.#resumeLater(until, result.fault);
        else if (!result.ok) this.#lose(result.fault.message, false);
        else if (result.value === 'ended') this.#lose('the session ended while it was unreachable', false);
        else if (result.value === 'takenOver') this.#lose('another connection has this client id', true);
        else this.#resumed(coordinator, command, result.value.mappings);
      });
    };
    retryLater(context, attempt, why);
  }

  #resumed(
    coordinator: Address<QueueCoordinatorRequest>,
    { acks }: ResumeCommand,
    mappings: Connected['mappings'],
  ): void {
    this.#link.context.watch(coordinator);
    this.#link.context.count('mqtt_sessions_moved', 1);
    this.#coordinator = coordinator;
    this.#noteReported(this.#acks.splice(0, acks.length));
    this.#pushes = 0;
    this.#reported = acks.length;
    this.#unconfirmed = [];
    this.#unreportedBytes = 0;
    this.#wasPaced = false;
    this.#owner.remap(mappings);
    this.#runWaiting();
  }

  #lose(text: string, isTakenOver: boolean): void {
    this.#resume = null;
    this.#owner.lost(text, isTakenOver);
    this.#runWaiting();
  }

  #runWaiting(): void {
    const waiting = this.#waiting ?? [];
    this.#waiting = null;
    for (const run of waiting) run();
  }
}
