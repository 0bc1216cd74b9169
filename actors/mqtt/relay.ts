/**
 * Passes what is not stored, QoS 0 messages with `mqtt.qos0: memory` and presence events, to the queue coordinators.
 * A coordinator that has no use for them says so and gets no more, until it wakes the relay before its next SUBACK.
 * Lives on: every shard, on demand. View: the shard's connections and coordinators.
 */
import type { Actor, ActorFactory, Address, Context, Down, Message } from '../../runtime/actor.ts';
import type { PartitionId } from '../../src/model/ids.ts';
import { KIB } from '../../src/model/limits.ts';
import type { MqttOptions } from '../../src/model/mqtt/options.ts';
import { coordinatorOfScope } from '../../src/model/queues/queue.ts';
import { RelayedBuilder } from '../../src/protocols/mqtt/relayed.ts';
import { BrokerClient } from '../delivery/broker-client.ts';
import { isQueueLogInUse } from '../delivery/in-use.ts';
import { FirstDeadline } from '../messaging/first-deadline.ts';
import { leaderAddress } from '../messaging/leaders.ts';
import {
  type QueueCoordinatorRequest,
  type QueueCoordinatorResponse,
  queueCoordinatorAddress,
  RETURN_MS_MAX,
} from '../queue-coordinator/contract.ts';
import { holdIfMoving, sendAfterMove } from '../requests/moving-coordinators.ts';
import type { WithServices } from '../requests/request-context.ts';
import {
  ALL_COORDINATORS,
  INHERIT_MS,
  INTEREST,
  type InheritCommand,
  MQTT_EXTENSION,
  RETAINED_SCOPE,
  type RelayCommand,
  type RelayRequest,
  type RelayResponse,
  type TallyCommand,
} from './contract.ts';

interface RelayInit extends WithServices {
  readonly mqtt: MqttOptions;
}

interface Target {
  readonly log: PartitionId;
  /** The actor that was asked last. */
  name: string;
  /** The requests that it has not answered, and those for its successor, which must not overtake them. */
  open: number;
  readonly behind: (() => void)[];
  /** What it wants, until a monotonic time. After that it is asked again, in case a wake-up was lost. */
  interest: number;
  until: number;
  /** Counts the wake-ups, so that an answer from before one is ignored. */
  wakes: number;
  /** After a failure, it gets one batch of messages at a time and no publisher waits for it. */
  state: 'healthy' | 'failed' | 'probing';
}

const BATCH_BYTES = 256 * KIB;
const ANSWER_MS_MAX = 3_000;
const INTEREST_MS = 30_000;
const TALLY_MS = 1_000;
const RETRY_MS = 20;

class Relay implements Actor {
  readonly #client: BrokerClient;
  readonly #targets: readonly Target[];
  readonly #builder = new RelayedBuilder();
  readonly #tallyTimer: FirstDeadline;
  readonly #relaysMessages: boolean;
  #senders: { readonly from: Address; readonly request: number }[] = [];
  #followsLog = false;
  #tally = { messages: 0, bytes: 0, payloadBytes: 0 };

  constructor(context: Context, init: RelayInit) {
    this.#relaysMessages = init.mqtt.qos0 === 'memory';
    this.#client = new BrokerClient(context, init);
    this.#targets = ALL_COORDINATORS.map((log) => ({
      log,
      name: '',
      open: 0,
      behind: [],
      interest: 0,
      until: 0,
      wakes: 0,
      state: 'healthy',
    }));
    this.#tallyTimer = new FirstDeadline(context, () => this.#sendTally());
  }

  receive(untyped: Message, from: Address): void {
    const message = untyped as RelayRequest | Down;
    switch (message.type) {
      case 'mqttRelay':
        for (const one of message.messages) {
          this.#builder.add(one);
          this.#tally.payloadBytes += one.value?.length ?? 0;
        }
        this.#tally.messages += message.messages.length;
        this.#followsLog ||= message.followsLog;
        this.#senders.push({ from, request: message.request });
        if (this.#builder.bytes >= BATCH_BYTES) this.#flush();
        break;
      case 'mqttEvents': {
        // A coordinator that has never run has no subscriptions. It is started only if QoS 0 messages will need it anyway.
        const targets = this.#wanting(INTEREST.events).filter(
          ({ log }) => this.#relaysMessages || isQueueLogInUse(this.#client.metadata, log),
        );
        for (const target of targets) this.#send(target, { op: 'events', events: message.events }, () => {});
        break;
      }
      case 'mqttBequeath':
        this.#bequeath(message.command, this.#client.context.monotonic() + INHERIT_MS);
        break;
      case 'mqttWake':
        for (const target of this.#targets) if (target.log === message.log) wake(target);
        this.#reply(from, message.request);
        break;
      default:
        if (message.type === 'down')
          for (const target of this.#targets) if (target.name === message.address.name) wake(target);
        this.#client.receive(message);
    }
  }

  afterTurn(): void {
    if (this.#senders.length > 0) this.#flush();
    this.#client.afterTurn();
  }

  #wanting(interest: number): Target[] {
    const now = this.#client.context.monotonic();
    return this.#targets.filter((target) => (target.interest & interest) !== 0 || target.until <= now);
  }

  /** The publishers wait for the coordinators, which bounds the memory on the way. */
  #flush(): void {
    const senders = this.#senders;
    this.#tally.bytes += this.#builder.bytes;
    const { runs, packets } = this.#builder.take();
    const command: RelayCommand = { op: 'relay', runs, packets, followsLog: this.#followsLog };
    this.#senders = [];
    this.#followsLog = false;
    let open = 1;
    const done = (): void => {
      if (--open === 0) for (const { from, request } of senders) this.#reply(from, request);
    };
    for (const target of this.#wanting(INTEREST.messages)) {
      open++;
      this.#send(target, command, done);
    }
    done();
    if (!this.#tallyTimer.isSet) this.#tallyTimer.within(TALLY_MS);
  }

  #send(target: Target, command: RelayCommand, done: () => void): void {
    const { state, wakes } = target;
    if (state !== 'healthy') done();
    if (state === 'probing' && command.op === 'relay') {
      this.#client.context.count('mqtt_relay_failures', 1);
      return;
    }
    if (state === 'failed') target.state = 'probing';
    this.#relay(target, command, (response) => {
      target.state = response.type === 'refused' ? 'failed' : 'healthy';
      if (response.type === 'refused') this.#client.context.count('mqtt_relay_failures', 1);
      else if (target.wakes === wakes) {
        target.interest = (response.reply as { readonly result: number }).result;
        target.until = this.#client.context.monotonic() + INTEREST_MS;
      }
      if (state === 'healthy') done();
    });
  }

  /** Follows a coordinator that moves as planned. */
  #relay(target: Target, command: RelayCommand, then: (response: QueueCoordinatorResponse) => void): void {
    const { metadata, context } = this.#client;
    const sender = { actor: context, metadata };
    const until = context.monotonic() + RETURN_MS_MAX;
    const answered = (response: QueueCoordinatorResponse): void => {
      if (response.type === 'refused' && response.fault.moved && context.monotonic() < until)
        sendAfterMove(sender, target.log, send);
      else then(response);
      if (--target.open === 0) for (const next of target.behind.splice(0)) next();
    };
    const send = (): void => {
      target.open++;
      target.name = this.#ask(target.log, command, answered, RETURN_MS_MAX);
    };
    const sendInTurn = (): void => {
      const hasMoved = leaderAddress(metadata, target.log, queueCoordinatorAddress).name !== target.name;
      if (target.open > 0 && (hasMoved || target.behind.length > 0)) target.behind.push(sendInTurn);
      else if (!holdIfMoving(sender, target.log, send)) send();
    };
    sendInTurn();
  }

  #bequeath(command: InheritCommand, until: number): void {
    this.#ask(coordinatorOfScope(RETAINED_SCOPE), command, ({ type }) => {
      if (type === 'refused' && this.#client.context.monotonic() < until)
        this.#client.after(RETRY_MS, () => this.#bequeath(command, until));
    });
  }

  #sendTally(): void {
    this.#ask(coordinatorOfScope(RETAINED_SCOPE), { op: 'tally', relayed: this.#tally }, () => {});
    this.#tally = { messages: 0, bytes: 0, payloadBytes: 0 };
  }

  /** Returns the name of the actor that was asked. */
  #ask(
    log: PartitionId,
    command: RelayCommand | TallyCommand | InheritCommand,
    then: (response: QueueCoordinatorResponse) => void,
    waitMs = ANSWER_MS_MAX,
  ): string {
    const leader = leaderAddress(this.#client.metadata, log, queueCoordinatorAddress);
    this.#client.ask<QueueCoordinatorRequest, QueueCoordinatorResponse>(
      leader,
      { type: 'queueRequest', ask: { call: 'queueCommand', extension: MQTT_EXTENSION, scope: '', command } },
      then,
      waitMs,
    );
    return leader.name;
  }

  #reply(to: Address, request: number): void {
    this.#client.context.reply(to, { type: 'mqttRelayed', request } satisfies RelayResponse);
  }
}

function wake(target: Target): void {
  target.until = 0;
  target.wakes++;
  if (target.state === 'failed') target.state = 'healthy';
}

export const makeRelay: ActorFactory<RelayInit> = (context, _key, init) => new Relay(context, init);
