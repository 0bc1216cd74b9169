/** The stream on which a client gets its settings, and a producer its transaction checks. */
import { groupOf, toGrpc, topicOf } from '../../../src/protocols/rocketmq/grpc/messages.ts';
import {
  CLIENT_TYPE,
  type GrpcRequest,
  type GrpcResource,
  type GrpcResponse,
} from '../../../src/protocols/rocketmq/grpc/schema.ts';
import type { Caller } from '../caller.ts';
import { groupConfig, retryDelaysOf } from '../configs.ts';
import { remember } from '../session.ts';
import { CheckBacks } from '../transactions.ts';

type Settings = NonNullable<GrpcRequest<'Telemetry'>['settings']>;

export interface TelemetryStream {
  readonly caller: Caller;
  readonly identity: { readonly clientId: string };
  isOpen(): boolean;
  write(command: GrpcResponse<'Telemetry'>): void;
}

const SEND_BACKOFF = { attemptsMax: 3, exponential: { initialMs: 10, maxMs: 1_000, multiplier: 2 } };
const PUSH_BATCH_SIZE = 32;
const PUSH_WAIT_MS = 20_000;
/** RocketMQ's shortest long poll. */
const WAIT_MS_DEFAULT = 5_000;

export class Telemetry {
  readonly #checkBacks = new CheckBacks();
  /** The latest stream of a producer. */
  #stream: TelemetryStream | undefined;
  /** The stream that gets the checks of each topic. The streams of a connection may belong to different users. */
  readonly #checked = new Map<string, { readonly topic: GrpcResource | undefined; readonly stream: TelemetryStream }>();
  /** By group. */
  readonly #waitsMs = new Map<string, number>();

  /** For a receive without a long polling timeout. Clients derive its deadline from the timeout in their settings. */
  waitMsOf(group: string): number {
    return this.#waitsMs.get(group) ?? WAIT_MS_DEFAULT;
  }

  negotiate(stream: TelemetryStream, asked: Settings): Settings {
    const { caller } = stream;
    const { publishing, subscription } = asked;
    const settings = { ...asked, metric: { on: false } };
    if (subscription === undefined) {
      this.#stream = stream;
      for (const topic of publishing?.topics ?? []) this.answerChecks(topic);
      return {
        ...settings,
        backoff: SEND_BACKOFF,
        publishing: { ...publishing, bodyBytesMax: caller.session.options.bodyBytesMax, validateType: true },
      };
    }
    const group = groupOf(subscription.group);
    caller.require('read', 'group', group);
    const { consumeMessageOrderly: fifo, retryMaxTimes } = groupConfig(caller, group);
    const waitMs =
      subscription.waitMs ?? (asked.clientType === CLIENT_TYPE.pushConsumer ? PUSH_WAIT_MS : WAIT_MS_DEFAULT);
    remember(this.#waitsMs, group, waitMs);
    return {
      ...settings,
      backoff: { attemptsMax: retryMaxTimes + 1, custom: { delaysMs: [...retryDelaysOf(caller, group)] } },
      subscription: { ...subscription, fifo, batchSize: PUSH_BATCH_SIZE, waitMs },
    };
  }

  /** gRPC producers have no group. As in RocketMQ, the topic's name serves as one. */
  answerChecks(topic: GrpcResource | undefined): void {
    const stream = this.#stream;
    if (!stream?.isOpen()) return;
    const { caller } = stream;
    const started = this.#checkBacks.start(caller, topicOf(topic), ({ message, transactionId }) =>
      stream.write({
        check: {
          transactionId,
          message: toGrpc(topic, message, caller.session.tools.md5(message.body), { messageId: transactionId }),
        },
      }),
    );
    if (started) this.#checked.set(topicOf(topic), { topic, stream });
  }

  streamClosed(): void {
    this.#retire((stream) => !stream.isOpen());
  }

  clientTerminated(clientId: string): void {
    if (clientId !== '') this.#retire(({ identity }) => identity.clientId === clientId);
  }

  /** Ends the checks on these streams. The latest stream takes them over if its user has the right. */
  #retire(matches: (stream: TelemetryStream) => boolean): void {
    if (this.#stream !== undefined && matches(this.#stream)) this.#stream = undefined;
    for (const [group, { topic, stream }] of [...this.#checked]) {
      if (!matches(stream)) continue;
      this.#checked.delete(group);
      this.#checkBacks.stop(group);
      this.answerChecks(topic);
    }
  }
}
