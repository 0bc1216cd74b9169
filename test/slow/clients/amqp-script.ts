/**
 * A seeded AMQP application: one queue with its dead-letter queue and two workers, and everything that they observe.
 * "Known" marks where it avoids one of the differences from RabbitMQ that docs/reference/amqp.md explains.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Channel, ChannelModel, ConfirmChannel, Message, Options } from 'amqplib';
import { SeededRandom } from '../../../runtime/simulated/random.ts';

const TTL_MS = 300;

type Settlement = 'ack' | 'requeue' | 'reject' | 'republish';

export type Step = { readonly worker: number } & (
  | { readonly op: 'publish'; readonly options: Options.Publish }
  | { readonly op: 'consume'; readonly prefetch: number; readonly noAck: boolean; readonly args: object }
  | { readonly op: 'get'; readonly noAck: boolean }
  | { readonly op: 'settle'; readonly how: Settlement; readonly index: number; readonly multiple: boolean }
  | { readonly op: 'cancel' | 'reopen' | 'recover' | 'purge' | 'redrive' }
);

export interface Script {
  readonly name: string;
  readonly args: Readonly<Record<string, unknown>>;
  readonly steps: readonly Step[];
  /** A consumer of a higher priority takes over as the single active one. */
  readonly isRanked: boolean;
  readonly hasExpirations: boolean;
}

export function scriptOf(seed: number, length: number): Script {
  const random = new SeededRandom(seed);
  const pick = <const T>(...choices: T[]): T => choices[random.below(choices.length)] as T;
  const maybe = (probability: number, fields: object): object => (random.chance(probability) ? fields : {});
  const name = `script-${seed}`;
  const type = pick('classic', 'classic', 'classic', 'quorum', 'quorum', 'quorum', 'stream');
  const isStream = type === 'stream';
  // Known: RabbitMQ's quorum queues overshoot a limit with reject-publish.
  const overflow = type === 'classic' ? pick('drop-head', 'reject-publish', 'reject-publish-dlx') : 'drop-head';
  const isLimited = random.chance(0.3);
  const args: Record<string, unknown> = {
    'x-queue-type': type,
    // RabbitMQ does not replicate a classic queue, so it stays on the node that is not restarted.
    ...(type !== 'classic' && { 'x-queue-leader-locator': 'balanced' }),
    ...(!isStream && {
      'x-dead-letter-exchange': `${name}.dead`,
      ...maybe(0.3, { 'x-dead-letter-routing-key': 'dead' }),
      ...maybe(0.15, { 'x-message-ttl': pick(0, TTL_MS) }),
      ...(isLimited && { ...pick({ 'x-max-length': 3 }, { 'x-max-length-bytes': 10 }), 'x-overflow': overflow }),
      ...maybe(0.25, { 'x-single-active-consumer': true }),
    }),
    ...(type === 'classic' && maybe(0.3, { 'x-max-priority': 5 })),
    ...(type === 'quorum' && {
      ...maybe(0.5, { 'x-delivery-limit': pick(0, 1, 2) }),
      ...maybe(isLimited ? 0 : 0.3, { 'x-dead-letter-strategy': 'at-least-once', 'x-overflow': 'reject-publish' }),
    }),
  };
  // Known: expiry behind a message of a higher priority.
  const [expiring, prioritized] = pick([0, 0], [0.3, 0], [0, 0.5]);
  // Known: basic.get and basic.cancel on a quorum queue with a single active consumer.
  const isRanked = type === 'quorum' && 'x-single-active-consumer' in args;
  const leave = isRanked ? 'reopen' : 'cancel';
  const stepAt = (index: number): Step => {
    const worker = random.below(2);
    const rare = isStream ? pick('cancel', 'reopen') : pick(leave, leave, 'reopen', 'reopen', 'recover', 'purge');
    const op = pick(
      'publish',
      'publish',
      'publish',
      'publish',
      'settle',
      'settle',
      'settle',
      'consume',
      'get',
      'redrive',
      rare,
    );
    const noAck = !isStream && random.chance(0.15);
    if (op === 'publish') {
      // Known: the delivery mode in streams, and CC in a dead letter with a new routing key.
      const options = {
        ...maybe(isStream ? 1 : 0.5, { persistent: true }),
        ...maybe(expiring, { expiration: pick(0, TTL_MS, 3_600_000) }),
        ...maybe(prioritized, { priority: pick(0, 3, 5, 9) }),
        ...maybe(0.2, { messageId: `id-${index}`, headers: { step: index } }),
        ...maybe(0.1, { [pick('BCC', 'x-dead-letter-routing-key' in args ? 'BCC' : 'CC')]: ['copy'] }),
      };
      return { op, worker, options };
    }
    if (op === 'settle') {
      const how = isStream ? 'ack' : pick('ack', 'requeue', 'requeue', 'reject', 'republish');
      return { op, worker, how, index: random.below(6), multiple: random.chance(0.25) };
    }
    if (op === 'get' && !isStream && !isRanked) return { op, worker, noAck };
    if (op !== 'consume' && op !== 'get') return { op, worker };
    // Among consumers of one priority, a broker may choose any.
    const given = isStream
      ? { 'x-stream-offset': pick<string | number>('first', 'next', 0) }
      : { 'x-priority': worker };
    return { op: 'consume', worker, prefetch: pick(1, 1, 2, isStream ? 3 : 0), noAck, args: given };
  };
  return {
    name,
    args,
    isRanked,
    hasExpirations: expiring > 0,
    steps: Array.from({ length }, (_, index) => stepAt(index)),
  };
}

interface Worker {
  readonly channel: Channel;
  readonly unacked: Message[];
  consumerTag: string | null;
}

type Visible = { readonly body: string };

const byBody = (a: Visible, b: Visible): number => a.body.localeCompare(b.body);

/** Leaves out the time of a death, and the difference between no headers and empty ones. */
function visible({ content, fields, properties }: Message): Visible {
  const all = { body: String(content), ...fields, ...properties, headers: properties.headers ?? {} };
  return JSON.parse(JSON.stringify(all, (key, value) => (key === 'time' ? undefined : value)));
}

export class Application {
  /** What each channel has seen since the last comparison. */
  seen: Record<string, unknown[]> = {};
  readonly #connection: ChannelModel;
  readonly #control: ConfirmChannel;
  readonly #script: Script;
  readonly #workers: (Worker | undefined)[] = [];
  readonly #deadLetters: Message[] = [];
  /** The bodies of the messages that are back in the queue. */
  readonly #returned = new Set<string>();

  private constructor(connection: ChannelModel, control: ConfirmChannel, script: Script) {
    this.#connection = connection;
    this.#control = control;
    this.#script = script;
  }

  static async start(connection: ChannelModel, script: Script): Promise<Application> {
    const control = await connection.createConfirmChannel();
    const application = new Application(connection, control, script);
    for (const emitter of [connection, control])
      emitter.on('error', ({ message }) => application.#see('errors', message));
    const dead = `${script.name}.dead`;
    await control.assertExchange(dead, 'fanout');
    await control.assertQueue(dead);
    await control.bindQueue(dead, dead, '');
    await control.assertQueue(script.name, { arguments: script.args });
    await control.consume(
      dead,
      (message) => {
        application.#receive('dead', message);
        // Known: the order of simultaneous dead letters.
        application.seen.dead =
          application.seen.dead?.map((one) => ({ ...(one as Visible), deliveryTag: 0 })).sort(byBody) ?? [];
        if (message !== null) application.#deadLetters.push(message);
      },
      { consumerTag: 'dead' },
    );
    return application;
  }

  async count(): Promise<object> {
    const counts = await this.#control.checkQueue(this.#script.name).catch(() => undefined);
    const type = this.#script.args['x-queue-type'];
    // RabbitMQ refreshes the counts of a stream only every few seconds.
    if (type === 'stream') return {};
    // Known: the consumer count of a quorum queue.
    return { ready: counts?.messageCount, ...(type === 'classic' && { consumers: counts?.consumerCount }) };
  }

  async run(step: Step): Promise<void> {
    try {
      await this.#perform(step, this.#workers[step.worker] ?? (await this.#open(step.worker)));
    } catch (error) {
      this.#see('failed', (error as { code?: number }).code ?? String(error));
    }
  }

  async #perform(step: Step, worker: Worker): Promise<unknown> {
    const { name } = this.#script;
    const { channel, unacked, consumerTag } = worker;
    const source = `worker-${step.worker}`;
    const receive = (message: Message | null | false): void => {
      this.#receive(source, message);
      if (message && !('noAck' in step && step.noAck)) unacked.push(message);
    };
    switch (step.op) {
      case 'publish':
        return this.#publish(step, step.options);
      case 'redrive': {
        const letter = this.#deadLetters.sort((a, b) => a.content.compare(b.content)).pop();
        if (letter !== undefined) this.#control.ack(letter);
        return letter && this.#publish(step, letter.properties);
      }
      case 'consume':
        if (worker.consumerTag !== null) return;
        worker.consumerTag = `c${this.#script.steps.indexOf(step)}`;
        await channel.prefetch(step.prefetch);
        return channel.consume(name, receive, {
          consumerTag: worker.consumerTag,
          noAck: step.noAck,
          arguments: step.args,
        });
      case 'get':
        return receive(await channel.get(name, { noAck: step.noAck }));
      case 'settle':
        return this.#settle(step, worker);
      case 'cancel':
        worker.consumerTag = null;
        return consumerTag && channel.cancel(consumerTag);
      case 'reopen':
        // Known: a consumer leaves while it waits to take over.
        if (this.#script.isRanked && step.worker === 1 && this.#workers[0]?.unacked.length) return;
        return this.#mayReturn(unacked, null) && channel.close();
      case 'recover':
        if (!this.#mayReturn(unacked, consumerTag)) return;
        unacked.length = 0;
        return channel.recover();
      case 'purge':
        this.#returned.clear();
        return this.#see('purged', (await channel.purgeQueue(name)).messageCount);
    }
  }

  async #settle(step: Step & { op: 'settle' }, { channel, unacked, consumerTag }: Worker): Promise<void> {
    const { how, index, multiple } = step;
    const at = index % unacked.length;
    const message = unacked[at];
    if (message === undefined) return;
    if (how === 'requeue' && !this.#mayReturn(unacked.slice(multiple ? 0 : at, at + 1), consumerTag)) return;
    this.#see(
      'settled',
      unacked
        .splice(multiple ? 0 : at, multiple ? at + 1 : 1)
        .map(({ content }) => content)
        .join(),
    );
    if (how === 'republish') {
      await this.#publish(step, message.properties);
      // Known: an ack can reach a queue before a message that was just confirmed. A count waits for that message.
      await this.count();
    }
    if (how === 'ack' || how === 'republish') channel.ack(message, multiple);
    else if (multiple || index % 2 === 0) channel.nack(message, multiple, how === 'requeue');
    else channel.reject(message, how === 'requeue');
  }

  /** Outlasts a short time to live, so that no later step races with it. */
  async #publish(step: Step, options: Options.Publish): Promise<void> {
    const { name, args, steps } = this.#script;
    const body = Buffer.from(`m${steps.indexOf(step)}`);
    const failure = await new Promise((resolve) => this.#control.sendToQueue(name, body, options, resolve));
    this.#see('confirmed', !failure);
    if ([Number(options.expiration), args['x-message-ttl']].includes(TTL_MS)) await sleep(2 * TTL_MS);
  }

  async #open(index: number): Promise<Worker> {
    const channel = await this.#connection.createChannel();
    channel.on('error', ({ code }: Error & { code?: number }) => this.#see('errors', code));
    channel.on('close', () => {
      this.#workers[index] = undefined;
    });
    this.#workers[index] = { channel, unacked: [], consumerTag: null };
    return this.#workers[index];
  }

  /**
   * Known: the order of returned messages, expiry behind one, and returning one to a full classic queue.
   * @param takenBy the consumer that regains its credit.
   */
  #mayReturn(messages: readonly Message[], takenBy: string | null): boolean {
    const { 'x-queue-type': type, 'x-overflow': overflow } = this.#script.args;
    if (messages.length === 0) return true;
    const tag = messages[0]?.fields.consumerTag;
    if (messages.some(({ fields }) => fields.consumerTag !== tag)) return false;
    if (this.#script.hasExpirations && tag !== takenBy) return false;
    if (type !== 'quorum') return overflow !== 'drop-head' || !this.#workers.some((worker) => worker?.consumerTag);
    const isInOrder = messages.every(({ fields, properties }) => tag && !fields.redelivered && !properties.priority);
    if (this.#returned.size > 0 || (messages.length > 1 && !isInOrder)) return false;
    for (const { content } of messages) this.#returned.add(String(content));
    return true;
  }

  #receive(source: string, message: Message | null | false): void {
    if (message) this.#returned.delete(String(message.content));
    // Known: the count of basic.get includes expired messages.
    this.#see(source, message && { ...visible(message), ...(this.#script.hasExpirations && { messageCount: 0 }) });
  }

  #see(source: string, event: unknown): void {
    this.seen[source] = [...(this.seen[source] ?? []), event];
  }
}
