/** What the limit on an app's stored bytes means for one of its partitions. */
import { appOfTopic, mqttTopicOf, ownersVersion } from '../../../src/model/budgets/app.ts';
import { fullAppRefusal } from '../../../src/model/budgets/app-storage.ts';
import type { Fault } from '../../../src/model/faults.ts';
import { KIB } from '../../../src/model/limits.ts';
import type { ShardMetadata } from '../../../src/model/metadata/shared-metadata.ts';
import type { PartitionIdentity } from '../contract.ts';

/** However small the limit is, a segment may reach this size, and so may the backlog of a guest. */
const BYTES_MIN = 256 * KIB;

export class AppLimit {
  readonly #metadata: ShardMetadata;
  readonly #identity: PartitionIdentity | null;
  #version = 0;
  #refusal: Fault | null = null;
  #isMqtt = false;
  /** The limit, divided by the topic's partitions. */
  #bytesMax = Number.POSITIVE_INFINITY;

  constructor(metadata: ShardMetadata, identity: PartitionIdentity | null) {
    this.#metadata = metadata;
    this.#identity = identity;
  }

  /** Set while the app may store no more. */
  get refusal(): Fault | null {
    this.#refresh();
    return this.#refusal;
  }

  /** Whether the topic holds the app's MQTT messages. */
  get isMqtt(): boolean {
    this.#refresh();
    return this.#isMqtt;
  }

  /** Space is freed in whole segments, so those of the topics that the broker has made for the app are a fraction of its limit. */
  get segmentBytes(): number {
    return this.#fraction(1 / 16);
  }

  /** The backlog that guests may keep from half the limit on. */
  guestBytesMax(isFull: boolean): number {
    return this.#fraction(isFull ? 1 / 16 : 1 / 3);
  }

  #fraction(fraction: number): number {
    this.#refresh();
    return Math.max(BYTES_MIN, fraction * this.#bytesMax);
  }

  /** Every append asks, so the results are kept until the apps or the rights change. */
  #refresh(): void {
    const { documents } = this.#metadata;
    const version = ownersVersion(documents);
    if (version === this.#version || this.#identity === null) return;
    // A metadata cache knows no topics while it restarts.
    const topic = this.#metadata.topic(this.#identity.topic);
    if (topic === undefined) return;
    const app = appOfTopic(documents, topic.name);
    this.#version = version;
    this.#refusal = fullAppRefusal(documents, topic.name);
    this.#isMqtt = app !== undefined && topic.name === mqttTopicOf(app.name);
    this.#bytesMax = (app?.storedBytesMax ?? Number.POSITIVE_INFINITY) / topic.partitions.length;
  }
}
