/** The work of one partition between two commits. It runs different actors concurrently, and collects what they have done. */
import type { ReceivedMessage } from '../../client/received-message.ts';
import { MIB } from '../../model/limits.ts';
import { contentBytes } from '../../model/message.ts';
import type { Output } from '../worker/publisher.ts';
import type { StoredValues } from '../worker/store.ts';
import { Activation, type BatchScope } from './activation.ts';
import { unseal } from './envelope.ts';
import type { Failure, Outputs } from './outputs.ts';
import type { PartitionClock } from './partition-clock.ts';
import type { KeyedTools } from './tools.ts';

const CONCURRENCY_DEFAULT = 32;
/** A batch takes no more work beyond this age or size. */
const BATCH_MS = 100;
const BATCH_BYTES = 4 * MIB;
const ACTIVATION_BYTES = 512;

export class Batch implements BatchScope {
  readonly tools: KeyedTools;
  readonly time: PartitionClock;
  readonly outputs: Outputs;
  readonly search: BatchScope['search'];
  readonly progress: BatchScope['progress'];
  readonly activations = new Map<string, Activation>();
  readonly failures: Failure[] = [];
  readonly #store: StoredValues;
  readonly #concurrency: number;
  readonly #startedAt: number;
  readonly #endsAt = performance.now() + BATCH_MS;
  #bytes = 0;
  /** The messages that are running, or queued behind a running one. */
  #unfinished = 0;
  #onFinished: (() => void) | undefined;
  #broken: { readonly error: unknown } | undefined;

  constructor({ tools, time, outputs, search, progress }: Omit<BatchScope, 'isFull' | 'charge'>, store: StoredValues) {
    this.tools = tools;
    this.time = time;
    this.outputs = outputs;
    this.search = search;
    this.progress = progress;
    this.#store = store;
    this.#concurrency = search === undefined ? (tools.behavior.concurrency ?? CONCURRENCY_DEFAULT) : 1;
    this.#startedAt = time.steadyNow();
  }

  get isFull(): boolean {
    return this.#bytes >= BATCH_BYTES || performance.now() >= this.#endsAt;
  }

  charge(bytes: number): void {
    this.#bytes += bytes;
  }

  /** Starts to handle a record of the repartition topic. If it returns a promise, more work must wait for that. */
  deliver(record: ReceivedMessage): Promise<void> | undefined {
    const envelope = unseal(record);
    if (envelope === undefined) {
      const error = `only the plugin may write to ${record.topic}; send to ${this.tools.topics.inbox}`;
      this.failures.push({ message: record, key: '', error, attempts: 1 });
      return undefined;
    }
    const activation = this.#activate(envelope.key);
    activation.add({ message: envelope.message, id: record.offset, arrivedAt: this.#startedAt });
    this.charge(contentBytes(record));
    return this.#run(activation);
  }

  /** Like {@link deliver}, for an actor whose retry or else whose alarm is due. */
  wake(key: string): Promise<void> | undefined {
    if (this.activations.has(key)) return undefined;
    const activation = this.#activate(key);
    if (activation.before.retry === undefined) activation.addAlarm(this.#startedAt);
    return this.#run(activation);
  }

  /** Waits for the handlers, and returns the records to commit. */
  async finish(): Promise<Output[]> {
    await this.#drain();
    let { outputs, refused } = await this.#prepare();
    if (refused.size > 0) {
      for (const activation of refused) {
        const again = activation.repeated();
        this.activations.set(again.key, again);
        await this.#run(again);
      }
      await this.#drain();
      ({ outputs, refused } = await this.#prepare());
      if (refused.size > 0) throw new Error('a topic or schema changed while actors were publishing to it');
    }
    for (const { failures } of this.activations.values()) for (const failure of failures) this.failures.push(failure);
    return outputs.concat(await this.outputs.deadLetters(this.failures, 'delivery-limit'));
  }

  #activate(key: string): Activation {
    let activation = this.activations.get(key);
    if (activation === undefined) {
      activation = new Activation(this, key, this.#store.get(key));
      this.activations.set(key, activation);
      this.charge(ACTIVATION_BYTES + (activation.stored?.length ?? 0));
    }
    return activation;
  }

  #run(activation: Activation): Promise<void> | undefined {
    const running = activation.run();
    if (running === undefined) return undefined;
    this.#unfinished++;
    running.then(this.#finished, (error) => {
      this.#broken ??= { error };
      this.#finished();
    });
    return this.#unfinished < this.#concurrency ? undefined : this.#nextFinished();
  }

  readonly #finished = (): void => {
    this.#unfinished--;
    this.#onFinished?.();
  };

  #nextFinished(): Promise<void> {
    return new Promise((resolve) => {
      this.#onFinished = resolve;
    });
  }

  async #drain(): Promise<void> {
    while (this.#unfinished > 0) await this.#nextFinished();
    if (this.#broken !== undefined) throw this.#broken.error;
  }

  async #prepare(): Promise<{ outputs: Output[]; refused: Set<Activation> }> {
    const senders = [...this.activations.values()].filter(({ outgoing }) => outgoing.length > 0);
    const results = (await this.outputs.prepare(senders.flatMap(({ outgoing }) => outgoing))).values();
    const outputs: Output[] = [];
    const refused = new Set<Activation>();
    for (const sender of senders)
      for (let left = sender.outgoing.length; left > 0; left--) {
        const result = results.next().value;
        if (result && 'code' in result) refused.add(sender);
        else if (result) outputs.push(result);
      }
    return { outputs, refused };
  }
}
