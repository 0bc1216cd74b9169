/**
 * Binds native indexed queues to topics, and again to a topic that is recreated, from its first record. It also gives the
 * topics of job queues their settings.
 */

import { addDeclarer, denyIndirect, onTopic, runAsOf } from '../../src/core/access/indirect.ts';
import type { Follower, NamedBinding } from '../../src/core/delivery/following.ts';
import type { Principal } from '../../src/model/access/access.ts';
import type { Fault } from '../../src/model/faults.ts';
import type { Timestamp, TopicId } from '../../src/model/ids.ts';
import { isReadOnly } from '../../src/model/mirror/link.ts';
import { missingJobSettings } from '../../src/model/queues/job-topic.ts';
import type { Topic } from '../../src/model/topics/topic.ts';
import { gather } from '../messaging/gather.ts';
import type { Reads, StateWriter } from './roles.ts';
import type { Router } from './router.ts';

/** The deleted topics that a queue remembers. Beyond this, it forgets those that it bound first. */
const DELETED_TOPICS_MAX = 100;
const SET_UP_RETRY_MS = 5_000;

export class NamedBindings {
  readonly #engine: Reads & StateWriter;
  readonly #router: Router;
  /** The topics of job queues that are being changed, or wait for another attempt. */
  readonly #settingUp = new Set<TopicId>();

  constructor(engine: Reads & StateWriter, router: Router) {
    this.#engine = engine;
    this.#router = router;
  }

  bind(
    queue: number,
    id: TopicId,
    since: number | undefined,
    principal: Principal | undefined,
    then: (failure: Fault | null) => void,
  ): void {
    const { client, state, security } = this.#engine;
    const topic = client.topics.get(id);
    for (const [old, binding] of state.following.bindings.get(queue) ?? [])
      if (binding.name === topic?.name && old < id) this.#rebind(queue, old, topic, binding);
    const isWhole = since === 0 && !state.followers.get(id)?.has(queue);
    const follow = (): void =>
      this.#router.follow(queue, [id], (failure) => {
        if (failure === null) this.#remember(queue, id, runAsOf(security, principal), isWhole);
        then(failure);
      });
    if (since === undefined || topic === undefined || state.followers.get(id)?.has(queue)) follow();
    else this.#followSince(queue, topic, since, (failure) => (failure === null ? follow() : then(failure)));
  }

  #followSince(queue: number, { id, partitions }: Topic, since: number, then: (failure: Fault | null) => void): void {
    const { client, state, reader } = this.#engine;
    let failure: Fault | null = null;
    const settle = gather<number>(partitions.length, (offsets) => {
      if (failure === null && state.queues.has(queue) && client.topics.get(id) !== undefined)
        this.#router.followFrom(queue, id, offsets);
      then(failure);
    });
    for (const [index, log] of partitions.entries())
      reader.find(log, since === 0 ? 'begin' : (since as Timestamp), (found) => {
        if (found.type === 'refused') failure = found.fault;
        settle(index, found.type === 'found' ? found.offset : 0);
      });
  }

  /** Calls `then` once the topic has the settings for jobs. A refusal for good is no failure, because the queue works without them. */
  setUpJobTopic(id: TopicId, then: (failure: Fault | null) => void): void {
    const { topics } = this.#engine.client;
    const topic = topics.get(id);
    const settings = topic && !isReadOnly(topic.mirror) && missingJobSettings(topic);
    if (!settings) then(null);
    else
      topics.alter(topic.name, settings, (altered) =>
        then(!altered.ok && altered.fault.retryable ? altered.fault : null),
      );
  }

  /** Covers a topic that was recreated or had its settings reset, and the queues of earlier releases. */
  #repairJobTopics(): void {
    const { client, state } = this.#engine;
    for (const [follower, bindings] of state.following.bindings) {
      if (!state.queues.get(follower as number)?.settings.jobs) continue;
      for (const topic of bindings.keys()) {
        if (this.#settingUp.has(topic)) continue;
        this.#settingUp.add(topic);
        this.setUpJobTopic(topic, (failure) => {
          if (failure === null) this.#settingUp.delete(topic);
          else client.after(SET_UP_RETRY_MS, () => this.#settingUp.delete(topic) && this.#repairJobTopics());
        });
      }
    }
  }

  /** Call after the router has forgotten the deleted topics. */
  topicsChanged(): void {
    const { client, state } = this.#engine;
    let byName: Map<string, Topic> | undefined;
    for (const [follower, bindings] of [...state.following.bindings]) {
      const deleted = [...bindings].filter(([topic]) => client.topics.get(topic) === undefined);
      for (const [index, [old, binding]] of deleted.entries()) {
        byName ??= new Map([...client.topics.all()].map((topic) => [topic.name, topic]));
        const topic = byName.get(binding.name);
        if (topic !== undefined && this.#mayRebind(follower, binding)) this.#rebind(follower, old, topic, binding);
        else if (index < deleted.length - DELETED_TOPICS_MAX && !this.#engine.kept.has(old))
          this.#forget(follower, old);
      }
    }
    this.#repairJobTopics();
  }

  /** Names the bindings of earlier releases. The queue's creator stands in for their user. */
  start(): void {
    const { followers, following, queues } = this.#engine.state;
    for (const [topic, all] of followers)
      for (const follower of all)
        if (
          typeof follower === 'number' &&
          !this.#engine.kept.has(topic) &&
          !following.bindings.get(follower)?.has(topic)
        )
          this.#remember(follower, topic, queues.get(follower)?.runAs);
  }

  #mayRebind(follower: Follower, { name, runAs }: NamedBinding): boolean {
    const { state, security } = this.#engine;
    if (state.queues.get(follower as number)?.settings.deadLetterTopic === name) return false;
    return denyIndirect(security, runAs, [onTopic('read', name)]) === null;
  }

  /** The queue stays bound to a topic that is kept for undo. If that has absorbed `old`, it has the records of `old` at its end. */
  #rebind(follower: Follower, old: TopicId, { id: topic, absorbed }: Topic, binding: NamedBinding): void {
    const { kept, state } = this.#engine;
    if (kept.has(old) && state.followers.get(topic)?.has(follower)) return;
    this.#router.followFrom(follower, topic, absorbed?.topic === old ? absorbed.from : []);
    this.#engine.propose({ type: 'followed', topic, follower, binding });
    if (kept.has(old)) return;
    this.#router.unfollow(follower, old);
    this.#forget(follower, old);
  }

  #remember(follower: Follower, topic: TopicId, user: Principal | undefined, isNewAndWhole = false): void {
    const { client, state, security } = this.#engine;
    const { name } = client.topics.get(topic) as Topic;
    const known = state.following.bindings.get(follower)?.get(topic);
    const runAs = known?.runAs ? addDeclarer(security, known.runAs, user, [onTopic('read', name)]) : user;
    const whole = (isNewAndWhole || known?.isWhole) && { isWhole: true as const };
    if (known === undefined || runAs !== undefined)
      this.#engine.propose({ type: 'followed', topic, follower, binding: { name, ...(runAs && { runAs }), ...whole } });
  }

  #forget(follower: Follower, topic: TopicId): void {
    this.#engine.propose({ type: 'unfollowed', topic, follower });
  }
}
